/** A load for switchovers, on either engine. Requests arrive at a fixed pace, whether or not the earlier ones have ended. */
import { expect } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { until } from './database.ts'

/** It has no key, so a write that is sent twice shows. */
export const ORDERS = 'CREATE TABLE orders (id int)'
/** Longer than a switchover takes on a busy machine. */
export const PATIENT_MS = 90_000

const EVERY_MS = 25
/** The default of both drivers. Each connection has one request in flight at most. */
const POOL_SIZE = 10
/** The errors of a statement that has reached a server which then shut down, became read-only, or was replaced. */
const IN_FLIGHT = /57P01|ECONNRESET|EPIPE|Connection terminated|not queryable|OUTCOME_UNKNOWN|ER_OPTION_PREVENTS_STATEMENT/

export type OrdersDb = Pick<Tidemark, 'session' | 'stats' | 'close'>

export class PacedOrders {
  readonly #db: OrdersDb
  readonly #timer = setInterval(() => this.#requests.push(this.#order(this.#requests.length)), EVERY_MS)
  readonly #requests: Promise<void>[] = []
  readonly #acknowledged: number[] = []
  /** A read that Tidemark has not classified yet counts as a write, and would fail in flight like one. */
  readonly #readBack: number[] = []
  readonly #writeErrors: string[] = []
  readonly #badReads: unknown[] = []

  constructor(db: OrdersDb) {
    this.#db = db
  }

  /** Resolves when twenty orders that begin after this call have been acknowledged, and read back by a known read. */
  goesOn(): Promise<void> {
    const from = this.#requests.length
    return until(() => this.#readBack.filter(id => id >= from).length >= 20, 'orders succeed', PATIENT_MS)
  }

  /** Ends the load. `query` asks the new primary. */
  async expectOnlyInFlightFailures(query: (sql: string) => Promise<readonly { id: number }[]>): Promise<void> {
    clearInterval(this.#timer)
    await Promise.all(this.#requests)
    const stored = (await query('SELECT id FROM orders')).map(({ id }) => id)
    const waits = this.#db.stats().failoverWaits
    console.info(`${this.#requests.length} orders, ${waits?.byResult.resumed} waits, failed: [${this.#writeErrors}]`)

    expect(this.#writeErrors.filter(error => !IN_FLIGHT.test(error))).toEqual([])
    expect(this.#writeErrors.length).toBeLessThanOrEqual(POOL_SIZE)
    expect(this.#badReads).toEqual([])
    expect(this.#acknowledged.filter(id => !stored.includes(id))).toEqual([])
    expect(stored).toEqual([...new Set(stored)])
    expect(waits?.waiting).toBe(0)
    expect(Object.keys(waits?.byResult ?? {})).toEqual(['resumed'])
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
  }

  async #order(id: number): Promise<void> {
    const session = this.#db.session()
    const insert = `INSERT INTO orders VALUES (${id})`
    try {
      await (id % 2 === 0 ? session.query(insert) : session.transaction(each => each.query(insert)))
      this.#acknowledged.push(id)
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      this.#writeErrors.push(code ?? message)
      return
    }

    try {
      const result = await session.query(`SELECT id FROM orders WHERE id = ${id}`)
      const rows = Array.isArray(result) ? result[0] : result.rows
      if (rows.length === 0) this.#badReads.push(`order ${id} is missing`)
      if (session.lastOutcome?.reason !== 'catalog-pending') this.#readBack.push(id)
    } catch (error) {
      this.#badReads.push(error)
    }
  }
}
