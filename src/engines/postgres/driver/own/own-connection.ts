/**
 * A connection outside every pool, for queries that Tidemark itself needs. It is used in three ways:
 *
 * - for one piece of work: {@link onOwnConnection}
 * - for a burst of work: `SharedConnection`, which opens the next one when needed
 * - for queries that must all reach the same server: {@link OwnConnection.run}
 */
import type pg from 'pg'
import { inBackground } from '../../../../core/context/in-background.ts'
import type { Clock, Timer } from '../../../../core/time/clock.ts'
import { type LimitOptions, settleWithin, within } from '../../../../core/time/settle-within.ts'
import { connectClient, type Driver, destroy, OWN_TYPES } from '../driver.ts'
import { codeOf } from '../driver-errors.ts'
import { SERVER_LIMIT } from './dialer.ts'

const IDLE_MS = 3_000
/** How long the server may take for its side of an orderly end. */
const CLOSE_MS = 1_000
const NO_PRIVILEGE = '42501'

export interface OwnQueryOptions {
  readonly signal?: AbortSignal
  /** Whether the query keeps the process alive. Default true. */
  readonly keepAlive?: boolean
}

/** Connects at once, and never again. Closes when its socket fails. */
export class OwnConnection {
  readonly client: pg.Client
  readonly #clock: Clock
  readonly #limit: LimitOptions
  readonly #connected: Promise<void>
  #last: Promise<unknown> | undefined
  #idle: Timer | undefined
  #closed: Promise<void> | undefined

  /** `limit` applies to each wait, and its `keepAlive` to the socket, too. By default a time-out is a `LateError`. */
  constructor(driver: Driver, config: pg.ClientConfig, clock: Clock, limit = SERVER_LIMIT) {
    this.#clock = clock
    this.#limit = limit
    this.client = new driver.Client(config)
    this.client.on('error', () => void this.close())
    this.#connected = inBackground(async () => {
      await connectClient(this.client)
      if (limit.keepAlive === false) (this.client as pg.Client & { unref(): void }).unref()
    })
    this.#connected.catch(() => {})
  }

  get isClosed(): boolean {
    return this.#closed !== undefined
  }

  /** Rejects with the error of `work`, after `timeoutMs`, or with the signal's reason. The connection is closed then. */
  async run<T>(work: (client: pg.Client) => Promise<T>, timeoutMs: number, signal?: AbortSignal): Promise<T> {
    this.#idle?.cancel()
    const answer = () => inBackground(() => this.#connected.then(() => work(this.client)))
    try {
      return await within(this.#clock, timeoutMs, answer, { ...this.#limit, signal })
    } catch (error) {
      this.#destroy()
      throw error
    }
  }

  /**
   * Runs `query` after the earlier ones, and resolves to the rows of its last statement. Rejects after `timeoutMs`.
   * The connection closes after any error but a missing privilege, and after a few seconds without a query.
   */
  async query<R>(query: pg.QueryConfig | pg.QueryArrayConfig, timeoutMs: number): Promise<R[]> {
    const answer = Promise.all([this.#connected, this.#last]).then(() => this.client.query({ types: OWN_TYPES, ...query }))
    const last = answer.catch(() => {})
    this.#last = last
    this.#idle?.cancel()
    try {
      return [await within(this.#clock, Math.max(1, timeoutMs), () => answer, this.#limit)].flat().at(-1)!.rows
    } catch (error) {
      if (codeOf(error) !== NO_PRIVILEGE) void this.close()
      throw error
    } finally {
      if (this.#last === last) this.closeIfIdleFor(IDLE_MS)
    }
  }

  closeIfIdleFor(idleMs: number): void {
    this.#idle = this.#clock.setTimer(() => void this.close(), idleMs)
  }

  /** An orderly end, so that the server logs no error. Waits at most `timeoutMs` for the server's side. Never rejects. */
  close(timeoutMs = CLOSE_MS, signal?: AbortSignal): Promise<void> {
    this.#idle?.cancel()
    const end = () => this.client.end()
    this.#closed ??= settleWithin(this.#clock, timeoutMs, end, { ...this.#limit, signal }).then(() => this.#destroy())
    return this.#closed
  }

  #destroy(): void {
    this.#closed ??= Promise.resolve()
    destroy(this.client)
  }
}

/**
 * Runs `work` on a new connection and closes it afterwards. So Tidemark's own queries take no connection from the
 * application.
 *
 * Rejects with the error of `work`, with a time-out after `timeoutMs`, or with the signal's reason. The connection is
 * closed by then.
 */
export async function onOwnConnection<T>(
  driver: Driver,
  config: pg.ClientConfig,
  timeoutMs: number,
  clock: Clock,
  work: (client: pg.Client) => Promise<T>,
  { signal, keepAlive = true }: OwnQueryOptions = {},
): Promise<T> {
  signal?.throwIfAborted()
  const deadline = clock.now() + timeoutMs
  const connection = new OwnConnection(driver, config, clock, { keepAlive })
  const result = await connection.run(work, timeoutMs, signal)
  // The server may fall silent even now, so the deadline still counts.
  await connection.close(signal?.aborted ? 0 : Math.max(0, deadline - clock.now()), signal)
  return result
}
