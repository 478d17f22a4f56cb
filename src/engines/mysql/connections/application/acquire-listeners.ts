/**
 * Calls the listeners of `acquire`, and notices when one may rely on a setting that a reset has removed.
 *
 * A listener gets the driver's own connection. It may remember that connection's tenant, and send SET only for another tenant.
 * A reset keeps the object and its id, so the listener would skip a SET that is needed. We cannot see what a listener remembers.
 * But if the listeners have sent a statement before a reset and send none after it, only a new connection is safe.
 */
import type { EventEmitter } from 'node:events'
import type { Connection } from 'mysql2'

/** The private members in which mysql2 keeps the running command and the waiting ones. */
interface Commands {
  readonly _command?: unknown
  readonly _commands?: { readonly length: number }
}

export class AcquireListeners {
  readonly #events: EventEmitter | undefined
  /** Only for connections on which a listener has sent a statement. */
  readonly #settings = new WeakMap<Connection, 'kept' | 'lost'>()

  constructor(events: EventEmitter | undefined) {
    this.#events = events
  }

  /** Returns false if the connection must be closed instead of used. The listeners have then seen its release, too. */
  accept(connection: Connection): boolean {
    const before = commandCount(connection)
    this.#events?.emit('acquire', connection)
    if (commandCount(connection) > before) this.#settings.set(connection, 'kept')
    if (this.#settings.get(connection) !== 'lost') return true

    this.#events?.emit('release', connection)
    return false
  }

  noteReset(connection: Connection): void {
    if (this.#settings.has(connection)) this.#settings.set(connection, 'lost')
  }
}

function commandCount(connection: Connection): number {
  const { _command, _commands } = connection as Commands
  return (_command ? 1 : 0) + (_commands?.length ?? 0)
}
