/**
 * Finds the keys that release 0.5.0 uses with an ioredis client that has a `keyPrefix`.
 *
 * That release sends command names in upper case. Older ioredis, such as 5.8, finds no keys in those commands, so it applies no
 * prefix. Newer ioredis does. With lower-case names, every version applies the prefix.
 */
import type { IoredisClient, RedisClient } from './redis-client.js'

interface Command {
  getKeys(): readonly unknown[]
}

interface Ioredis extends IoredisClient {
  readonly options?: { readonly keyPrefix?: unknown }
  sendCommand?(command: Command): unknown
}

/** If release 0.5.0 ignores this client's `keyPrefix`, returns a view of the client without that prefix. */
export function unprefixedClient(client: RedisClient): IoredisClient | undefined {
  if (!('call' in client)) return undefined
  const ioredis: Ioredis = client
  if (!ioredis.options?.keyPrefix || !ignoresUpperCase(ioredis)) return undefined
  return viewOf(ioredis, command => ioredis.sendCommand?.(command))
}

/** Lets the client build a command, and does not send it. */
function ignoresUpperCase(client: Ioredis): boolean {
  let isIgnored = false
  const inspect = async (command: Command) => {
    isIgnored = command.getKeys().length === 0
  }
  const build = async () => viewOf(client, inspect).call('EXISTS', 'tidemark')
  // A client that is built differently is none of those old versions.
  build().catch(() => {})
  return isIgnored
}

function viewOf(client: Ioredis, sendCommand: (command: Command) => unknown): IoredisClient {
  const options = { ...client.options, keyPrefix: '', enableAutoPipelining: false }
  return Object.create(client, { options: { value: options }, sendCommand: { value: sendCommand } })
}
