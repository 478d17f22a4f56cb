/** One connection for pieces of Tidemark's own work that come in bursts, such as look-ups during a migration. */
import type pg from 'pg'
import type { Clock, Timer } from '../../../core/support/clock.js'
import { inBackground } from '../../../core/support/in-background.js'
import { untilAborted } from '../../../core/support/until-aborted.js'
import { connectClient, type Driver, destroy } from './driver.js'

/** How long the connection waits for further work, and for the server's side of an orderly end. */
const LINGER_MS = 1_000

/** It never keeps the process alive. */
export class SharedConnection {
  readonly #newClient: () => pg.Client
  readonly #clock: Clock
  #idle: { readonly client: pg.Client; readonly timer: Timer } | undefined

  constructor(driver: Driver, config: pg.ClientConfig, clock: Clock) {
    this.#newClient = () => new driver.Client(config)
    this.#clock = clock
  }

  get isIdle(): boolean {
    return this.#idle !== undefined
  }

  /** Rejects with the error of `work`, after `timeoutMs`, or with the signal's reason. The connection is closed then. */
  async run<T>(work: (client: pg.Client) => Promise<T>, timeoutMs: number, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted()
    const kept = this.#take()
    const client = kept ?? this.#newClient()
    const late = new AbortController()
    const limit = this.#clock.setTimer(() => late.abort(new Error(`no answer within ${timeoutMs} ms`)), timeoutMs)
    try {
      const answer = inBackground(async () => work(kept ?? (await this.#connect(client))))
      const result = await untilAborted(untilAborted(answer, late.signal), signal)
      void this.rest()
      this.#idle = { client, timer: this.#clock.setTimer(() => void this.rest(), LINGER_MS) }
      return result
    } catch (error) {
      destroy(client)
      throw error
    } finally {
      limit.cancel()
    }
  }

  /** Closes the connection if it is idle. Resolves when the server has room for another one. Never rejects. */
  async rest(): Promise<void> {
    const client = this.#take()
    if (client === undefined) return
    const limit = this.#clock.setTimer(() => destroy(client), LINGER_MS)
    await client.end().catch(() => {})
    limit.cancel()
  }

  #take(): pg.Client | undefined {
    const idle = this.#idle
    this.#idle = undefined
    idle?.timer.cancel()
    return idle?.client
  }

  async #connect(client: pg.Client): Promise<pg.Client> {
    client.on('error', () => this.#idle?.client === client && void this.rest())
    await connectClient(client)
    ;(client as pg.Client & { unref(): void }).unref()
    return client
  }
}
