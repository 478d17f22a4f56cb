/** Finds the databases and event listeners that a test file leaves open. They would receive the next file's events. */
import { type Channel, type ChannelListener, channel } from 'node:diagnostics_channel'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'vitest'
import { SimulatedNode } from '../../proof/simulated/simulated-node.ts'
import type { Events } from '../../src/core/events/events.ts'
import { Database } from '../../src/database/database.ts'
import { until } from './until.ts'

const EVENTS: readonly (keyof Events)[] = [
  'tidemark:read',
  'tidemark:refused',
  'tidemark:reroute',
  'tidemark:write',
  'tidemark:node',
  'tidemark:primary',
  'tidemark:stray',
  'tidemark:failover-loss',
  'tidemark:failover-wait',
  'tidemark:token',
  'tidemark:token-rejected',
  'tidemark:request-problem',
  'tidemark:possibly-lost',
  'tidemark:acknowledged',
  'tidemark:quorum',
  'tidemark:cache',
  'tidemark:canary',
  'tidemark:alert',
  'tidemark:warning',
]

/**
 * Held for the life of the process. Node 20 collects a channel without subscribers, and its finalizer then unregisters whichever
 * channel has that name by then. Tidemark would go on publishing to that one, and tests would subscribe to another.
 */
const CHANNELS = EVENTS.map(event => channel(event))

/** A database does not finish closing while a connection is checked out. */
const CLOSE_MS = 2_000

type AnyDatabase = typeof Database.prototype

/** Starts to watch. The returned function closes whatever is still open, and resolves to one line per leak. */
export function watchForLeaks(): () => Promise<string[]> {
  const open = new Map<AnyDatabase, string>()
  const closing = new Set<Promise<void>>()
  let hasSimulated = false
  const { start, close } = Database.prototype

  Database.prototype.start = function (...args) {
    // A simulated database holds no real resource, and stops with its virtual clock. Removing its listeners disposes of it.
    if (this.nodes[0] instanceof SimulatedNode) hasSimulated = true
    else open.set(this, `the database "${this.cluster.name}", opened in ${expect.getState().currentTestName ?? 'a hook'}`)
    return start.apply(this, args)
  }
  Database.prototype.close = function () {
    const closed = close.call(this)
    if (!open.delete(this)) return closed

    const forget = () => closing.delete(closed)
    closing.add(closed)
    closed.then(forget, forget)
    return closed
  }

  return async () => {
    // A `close()` that nobody has awaited may not have reached the core yet.
    await until(() => open.size === 0, 'all databases close', CLOSE_MS).catch(() => {})
    const databases = [...open.values()]
    for (const database of open.keys()) void database.close()
    await Promise.race([Promise.allSettled(closing), sleep(CLOSE_MS, undefined, { ref: false })])
    Object.assign(Database.prototype, { start, close })

    const listeners = CHANNELS.flatMap(removeListeners)
    // A database that is simulated or still closing has listeners of its own, which are no leak.
    return hasSimulated || closing.size > 0 ? databases : [...databases, ...listeners]
  }
}

function removeListeners(target: Channel): string[] {
  // Node has no public way to list them.
  const listeners: ChannelListener[] = [...(Reflect.get(target, '_subscribers') ?? [])]

  for (const listener of listeners) target.unsubscribe(listener)
  return listeners.map(() => `a listener of ${String(target.name)}`)
}
