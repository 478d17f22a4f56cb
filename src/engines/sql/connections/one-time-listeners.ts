/**
 * Restores what a listener has made that runs only once, such as one from `pool.once('connect')`.
 *
 * A reset removes its settings, and it must not be called again, because it may also start a worker or insert a row. So its call is
 * recorded: the statements that can leave state, and the listeners that it adds to the connection. The recording takes the
 * listener's place after each reset. A pool of one has a connection to each server, so the first one to each server gets it.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { EventEmitter } from 'node:events'
import { type SentStatement, sentBy } from './sent-statement.ts'

type Listener = (...args: unknown[]) => unknown

interface Recording {
  /** The connection whose statements are recorded. */
  readonly connection: WeakRef<object>
  /** The listener's place among those of its pool. */
  readonly index: number
  readonly statements: SentStatement[]
  readonly listeners: (readonly [string | symbol, Listener])[]
  /** For each server, the connection that has the recording. */
  readonly owners: WeakMap<object, WeakRef<object>>
}

export interface NewConnection {
  /** The object that listeners get. */
  readonly client: EventEmitter
  /** The driver's own connection, which outlasts its resets. */
  readonly connection: object
  /** Any object that stands for the connection's server. */
  readonly server: object
}

const START = String.raw`(?:^|;)(?:\s|--.*\n|/\*.*?\*/)*`
const MAY_LEAVE_STATE = new RegExp(String.raw`${START}(?:set|reset|use|listen|prepare|select|do|call)\b`, 'i')
const CREATES_TEMPORARY = new RegExp(String.raw`${START}create\s+(?:or\s+replace\s+)?temp`, 'i')
/** An application may add such a listener again and again. */
const MAX_RECORDINGS = 100

const storage = new AsyncLocalStorage<Recording>()
const recordings = new WeakMap<EventEmitter, readonly Recording[]>()

/** Whether {@link callListeners} may have something to restore, even if the pool has no listener left. */
export function hasRecordings(pool: EventEmitter): boolean {
  return recordings.get(pool)?.some(({ statements, listeners }) => statements.length + listeners.length > 0) === true
}

/** Call it for each statement that is sent while a connection is being set up. */
export function noteSetUpStatement(connection: object, method: string, args: readonly unknown[]): void {
  const recording = storage.getStore()
  if (recording?.connection.deref() === connection) recording.statements.push(sentBy(method, args))
}

/** Emits the event of a new or reset connection. Returns what the listeners return. */
export function callListeners(pool: EventEmitter, event: string, target: NewConnection): unknown[] {
  const listeners = pool.rawListeners(event) as Listener[]
  const calls = listeners.map((listener, index) => () => callAndRecord(pool, event, listener, index, target))

  for (const recording of recordings.get(pool) ?? []) {
    const { owners, index } = recording
    if (!owners.has(target.server)) owners.set(target.server, new WeakRef(target.connection))
    if (owners.get(target.server)?.deref() === target.connection) calls.splice(index, 0, () => replay(recording, target.client))
  }
  return calls.map(call => call())
}

/** Only after the call is it known whether the listener has removed itself. */
function callAndRecord(pool: EventEmitter, event: string, listener: Listener, index: number, target: NewConnection): unknown {
  const { client, connection, server } = target
  const recording: Recording = {
    connection: new WeakRef(connection),
    index,
    statements: [],
    listeners: [],
    owners: new WeakMap(),
  }
  const noteListener = (name: string | symbol, added: Listener) => {
    if (storage.getStore() === recording) recording.listeners.push([name, added])
  }

  client.on('newListener', noteListener)
  const result = storage.run(recording, () => listener.call(pool, client))
  if (pool.rawListeners(event).includes(listener)) {
    client.off('newListener', noteListener)
    return result
  }

  recording.owners.set(server, recording.connection)
  recordings.set(pool, [...(recordings.get(pool) ?? []), recording].slice(-MAX_RECORDINGS))
  return result
}

function replay({ statements, listeners }: Recording, client: EventEmitter): void {
  for (const [name, listener] of listeners) client.on(name, listener)

  // The writes after a temporary table may have filled it.
  let hasTemporary = false
  for (const { method, text, values } of statements) {
    if (typeof text !== 'string') continue

    hasTemporary ||= CREATES_TEMPORARY.test(text)
    // An error must not close the connection, since its replacement would get none of the listener's statements.
    if (hasTemporary || MAY_LEAVE_STATE.test(text)) Reflect.get(client, method).call(client, text, values, () => {})
  }
}
