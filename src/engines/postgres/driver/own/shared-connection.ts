/** One connection for pieces of Tidemark's own work that come in bursts, such as look-ups during a migration. */
import type pg from 'pg'
import type { Clock } from '../../../../core/time/clock.ts'
import type { Driver } from '../driver.ts'
import { OwnConnection } from './own-connection.ts'

/** How long the connection waits for further work. */
const LINGER_MS = 1_000

/** Keeps at most one idle {@link OwnConnection}. It never keeps the process alive. */
export class SharedConnection {
  readonly #open: () => OwnConnection
  #idle: OwnConnection | undefined

  constructor(driver: Driver, config: pg.ClientConfig, clock: Clock) {
    this.#open = () => new OwnConnection(driver, config, clock, { keepAlive: false })
  }

  get isIdle(): boolean {
    return this.#idle?.isClosed === false
  }

  /** As {@link OwnConnection.run}, on the idle connection or a new one. */
  async run<T>(work: (client: pg.Client) => Promise<T>, timeoutMs: number, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted()
    const connection = this.#take() ?? this.#open()
    const result = await connection.run(work, timeoutMs, signal)
    void this.rest()
    this.#idle = connection
    connection.closeIfIdleFor(LINGER_MS)
    return result
  }

  /** Closes the connection if it is idle. Resolves when the server has room for another one. Never rejects. */
  async rest(): Promise<void> {
    await this.#take()?.close()
  }

  #take(): OwnConnection | undefined {
    const idle = this.isIdle ? this.#idle : undefined
    this.#idle = undefined
    return idle
  }
}
