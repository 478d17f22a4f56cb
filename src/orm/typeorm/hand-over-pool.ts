/**
 * The application may have kept a pool that TypeORM made before `attach()`, or may listen to it. That object passes its calls
 * and listeners on to its successor. Leaving it open instead would double the connections, and no token would cover its writes.
 */

import { EventEmitter } from 'node:events'
import { setImmediate } from '../../core/time/timers.ts'
import { type IgnoredHook, ownPatchOf } from '../attach/hooks/ignored-hooks.ts'
import { wrapMethod } from '../attach/hooks/wrap-method.ts'
import type { OwnPool } from './internals.ts'

/** `once()` calls `on()`. */
const LISTENER_METHODS = ['on', 'addListener', 'prependListener', 'off', 'removeListener', 'removeAllListeners'] as const

const OWN_LISTENER = Symbol("Tidemark's listener")

const handedOver = new WeakSet<EventEmitter>()

/** Tidemark opens connections before the handover, and the listeners of TypeORM's `own` pool must set up those too. */
export function listeningPool<Pool extends EventEmitter>(own: Pool | undefined, latest: Pool | undefined): Pool | undefined {
  return own === undefined || handedOver.has(own) ? latest : own
}

/** A patch calls the driver's own method, so it cannot be moved. Call it before the handover, which replaces the methods. */
export function earlierPatchesOf({ pool, methods }: OwnPool): IgnoredHook[] {
  return methods.flatMap(name => ownPatchOf("TypeORM's pool", pool, name, { setsUp: name !== 'end' }))
}

/** A replica's listener may make its connection read-only, so it must not run on every server as the primary's do. */
export function replicaListeners(events: readonly string[], pools: () => readonly EventEmitter[]): IgnoredHook[] {
  return events.map(event => ({
    name: `a listener of ${event} on a pool of TypeORM's replication.slaves`,
    advice: "The listeners of the primary's pool run on every server",
    isUsed: () => pools().some(pool => pool.listeners(event).some(listener => !(OWN_LISTENER in listener))),
  }))
}

/** The pool's connections close once they are unused. Returns a function that closes them without waiting any longer. */
export function handOverPool(own: OwnPool): () => Promise<void> {
  const { pool, methods, sharesListeners } = own
  const successor = own.successor()

  for (const name of methods) Reflect.set(pool, name, (...args: unknown[]) => callOn(successor, name, args))
  if (sharesListeners) shareListeners(pool, successor)
  handedOver.add(pool)

  return endWhenUnused(own, successor)
}

/** The listeners also stay on the old pool, whose remaining connections may emit errors. */
function shareListeners(pool: EventEmitter, successor: EventEmitter): void {
  // TypeORM has given both pools its `poolErrorHandler`.
  successor.removeAllListeners('error')
  for (const event of pool.eventNames()) {
    for (const listener of pool.rawListeners(event)) successor.on(event, listener as () => void)
  }

  for (const name of LISTENER_METHODS) {
    wrapMethod(pool, name, (proceed, ...args) => {
      callOn(successor, name, args)
      return proceed()
    })
  }
}

function endWhenUnused(own: OwnPool, successor: EventEmitter): () => Promise<void> {
  const { pool, fields } = own
  const forwardFields = () => {
    for (const name of fields) Object.defineProperty(pool, name, { get: () => Reflect.get(successor, name), configurable: true })
  }

  let ended: Promise<void> | undefined
  const end = () => {
    ended ??= own.end().then(forwardFields, () => {})
    return ended
  }

  // A pool passes a released connection to the next caller after the event. The successor must not get this listener.
  const check = () => setImmediate(() => own.mayEnd() && end())
  EventEmitter.prototype.on.call(pool, 'release', Object.assign(check, { [OWN_LISTENER]: true }))
  check()
  return end
}

function callOn(pool: EventEmitter, name: string, args: readonly unknown[]): unknown {
  return Reflect.apply(Reflect.get(pool, name), pool, args)
}
