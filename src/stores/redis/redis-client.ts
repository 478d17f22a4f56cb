/**
 * Runs Lua scripts through the application's own Redis client.
 *
 * Clients are recognised by their methods. No client package is imported, not even its types. So the
 * application may use either package, in any version that has these methods.
 */

import { createHash } from 'node:crypto'
import { having, number } from '../../core/support/kinds.ts'
import type { Kinds } from '../../core/support/options.ts'
import { systemClock } from '../../core/time/clock.ts'
import { within } from '../../core/time/settle-within.ts'

/** A client of the package `redis` (node-redis), or any object that sends a command given as strings. */
export interface NodeRedisClient {
  sendCommand(args: string[]): Promise<unknown>
}

/** A `createSentinel()` of the package `redis`. */
export interface NodeRedisSentinel {
  sendCommand(isReadonly: boolean, args: string[]): Promise<unknown>
  getMasterNode(): unknown
}

/** A `createCluster()` of the package `redis`. */
export interface NodeRedisCluster {
  sendCommand(firstKey: string | undefined, isReadonly: boolean, args: string[]): Promise<unknown>
  getSlotMaster(slot: number): unknown
}

/** A client of the package `ioredis`: a `Redis` or a `Cluster`. */
export interface IoredisClient {
  call(command: string, ...args: string[]): Promise<unknown>
}

/** A connected client. It must talk to the Redis primary, not to read replicas. */
export type RedisClient = NodeRedisClient | NodeRedisSentinel | NodeRedisCluster | IoredisClient

export interface RedisClientOptions {
  /** A connected client of `redis` or `ioredis`. */
  readonly client: RedisClient
  /**
   * The timeout of a command, in milliseconds. Redis clients queue commands while disconnected, so a caller could otherwise
   * wait forever. Default 1 000.
   */
  readonly timeoutMs?: number
}

export const DEFAULT_TIMEOUT_MS = 1_000

const SENDS = having('a client of redis', 'sendCommand')
const CALLS = having('a client of ioredis', 'call')

export const CLIENT_OPTIONS: Kinds<RedisClientOptions> = {
  client: {
    expected: 'a client of the package redis or ioredis',
    fits: value => SENDS.fits(value) || CALLS.fits(value),
  },
  timeoutMs: number({ min: 1 }),
}

/** Runs a script atomically. Rejects with the client's error, or when no answer comes in time. */
export type RunScript = (script: Script, keys: readonly string[], args: readonly string[]) => Promise<unknown>

/** A Lua script for Redis. */
export interface Script {
  readonly source: string
  /** The hash by which Redis finds a script that it has run before. */
  readonly sha1: string
}

export function script(source: string): Script {
  return { source, sha1: createHash('sha1').update(source).digest('hex') }
}

/** Returns the function that runs scripts on this client. */
export function scriptRunner(client: RedisClient, timeoutMs: number): RunScript {
  const send = sender(client)
  return async ({ source, sha1 }, keys, args) => {
    const rest = [String(keys.length), ...keys, ...args]
    try {
      return await withTimeout(timeoutMs, send(['EVALSHA', sha1, ...rest]))
    } catch (error) {
      // Redis does not know the script, because it never ran it or has restarted. Then nothing has been
      // executed. `EVAL` runs it, and Redis remembers it.
      if (!isUnknownScript(error)) throw error
      return withTimeout(timeoutMs, send(['EVAL', source, ...rest]))
    }
  }
}

function sender(client: RedisClient): (command: string[]) => Promise<unknown> {
  // ioredis comes first: it also has a method `sendCommand`, but with other arguments.
  // Older versions find the keys only if the name is in lower case. They need them for `keyPrefix`, and to choose a cluster's node.
  if ('call' in client) return ([name = '', ...args]) => client.call(name.toLowerCase(), ...args)
  if ('getMasterNode' in client) return command => client.sendCommand(false, command)
  // The first key chooses the node. It follows the command's name, the script and the number of keys.
  if ('getSlotMaster' in client) return command => client.sendCommand(command[3], false, command)
  return command => client.sendCommand(command)
}

function isUnknownScript(error: unknown): boolean {
  return error instanceof Error && error.message.startsWith('NOSCRIPT')
}

function withTimeout<T>(timeoutMs: number, answer: Promise<T>): Promise<T> {
  const lateError = () => new Error(`Redis did not respond within ${timeoutMs} ms`)
  return within(systemClock, timeoutMs, () => answer, { lateError, skipsStandstill: true })
}
