/** One connection of mysql2, with its socket. */

import { connect, type Socket } from 'node:net'
import type { Connection, ConnectionOptions } from 'mysql2'
import { inBackground } from '../../../core/context/in-background.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import { setImmediate } from '../../../core/time/timers.ts'
import { loginProviders } from '../../sql/connections/login-providers.ts'
import type { Row } from '../server/internal-queries.ts'
import type { Driver } from './driver.ts'

/** Whatever the application has set for its own rows, Tidemark's rows are objects of texts. */
const OWN_ROWS = {
  rowsAsArray: false,
  nestTables: false,
  namedPlaceholders: false,
  typeCast: (field: { string(): string | null }) => field.string(),
} as const

/**
 * Tidemark opens the socket itself, by mysql2's option `stream`. The driver's `destroy()` would wait for a silent
 * server, and would never answer the running statement.
 */
export class Wire {
  readonly connection: Connection
  /** Resolves when the socket has closed, for whatever reason. */
  readonly closed: Promise<void>
  isBroken = false
  /** Set by each {@link query}, which replaces `ROW_COUNT()`, `FOUND_ROWS()` and the warnings. */
  hasOwnResults = false
  #socket!: Socket

  constructor(driver: Driver, options: ConnectionOptions) {
    const stream = (given: { readonly config: ConnectionOptions }) => {
      this.#socket = typeof options.stream === 'function' ? options.stream(given) : (options.stream ?? socketTo(given.config))
      return this.#socket
    }
    this.connection = inBackground(() => driver.createConnection({ ...options, stream }))
    // Statements get the error by their callbacks. Without a listener, an idle connection's error would end the process.
    this.connection.on('error', () => this.#drop()).on('end', () => this.#drop())
    this.closed = new Promise(resolve => this.#socket.once('close', () => resolve(this.#drop())))
    if (typeof options.password === 'function') void this.#awaitLogin(options.password)
  }

  get socket(): Socket {
    return this.#socket
  }

  /** Resolves after the login. Rejects with the driver's error. */
  opened(): Promise<void> {
    return new Promise((resolve, reject) => this.connection.connect(error => (error ? reject(error) : resolve())))
  }

  /** Runs a statement of Tidemark's own, after all that were sent before. */
  query(sql: string): Promise<Row[]> {
    this.hasOwnResults = true
    return new Promise((resolve, reject) => {
      this.connection.query({ sql, ...OWN_ROWS }, (error, rows) => (error ? reject(error) : resolve(rows as Row[])))
    })
  }

  /** Lets the process exit while this connection is open. */
  unref(): void {
    this.#socket.unref?.()
  }

  /** Closes at once. Running statements fail with `reason`. */
  cut(reason: Error = new Error('Connection lost: Tidemark has closed the connection.')): void {
    this.isBroken = true
    this.#socket.destroy(reason)
  }

  /** Says goodbye, so that the server counts no aborted client, and closes without waiting for its answer. */
  end(): void {
    if (!this.isBroken) this.connection.end(() => {})
    this.isBroken = true
    setImmediate(() => this.cut())
  }

  /** For credentials that expire. mysql2 takes no function, but reads them only when it answers the greeting. */
  async #awaitLogin(given: object): Promise<void> {
    const { connection } = this
    connection.pause()
    try {
      const { password, ...others } = (await loginProviders.get(given)?.(connection.config as never)) ?? { password: given }
      const current = typeof password === 'function' ? await password(connection.config) : password
      Object.assign(connection.config, others, { password: current || undefined })
      if (!this.isBroken) connection.resume()
    } catch (error) {
      this.cut(error instanceof Error ? error : new Error(String(error)))
    }
  }

  #drop(): void {
    this.isBroken = true
  }
}

function socketTo({ socketPath, host, port, localAddress, enableKeepAlive, keepAliveInitialDelay }: ConnectionOptions): Socket {
  if (socketPath) return connect(socketPath)
  return connect({ host, port: port!, localAddress, noDelay: true, keepAlive: enableKeepAlive, keepAliveInitialDelay })
}

/** Runs `work` on a new connection, and closes it. Rejects with the driver's error, or after `timeoutMs`. */
export async function onOwnWire<T>(
  driver: Driver,
  options: ConnectionOptions,
  clock: Clock,
  timeoutMs: number,
  work: (wire: Wire) => Promise<T>,
): Promise<T> {
  const wire = new Wire(driver, options)
  const done = await settleWithin(clock, timeoutMs, () => wire.opened().then(() => work(wire)))
  wire.end()
  if ('cause' in done) throw done.cause
  return done.value
}
