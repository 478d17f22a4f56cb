/** What the comparison needs of a way to get a write pool and a read pool. A new way implements `Stack`, and joins `table.ts`. */
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { PATIENCE_MS } from '../../test/support/patience.ts'

export type Engine = 'postgres' | 'mysql'
export type Rows = Record<string, unknown>[]
export type Query = (sql: string) => Promise<Rows>

/**
 * For the limits of drivers and ORMs. On a busy machine their defaults could fail the plain pools, too, and the queue for a single
 * connection may advance for minutes. `Tally` finds a queue that stands still.
 */
export const LONG_TIMEOUT_MS = 30 * PATIENCE_MS

export interface Pool {
  readonly query: Query
  /** Rolls back if `work` rejects. */
  transaction(work: (query: Query) => Promise<unknown>): Promise<unknown>
}

export interface TwoPools {
  readonly writer: Pool
  readonly reader: Pool
  /** A third pool, if the reader is an instance with `replication`. */
  readonly readerOnPrimary?: Pool
  /** Absent for the plain pools. */
  readonly db: Tidemark | undefined
  /** The application's shutdown: ends the write pool, and then the read pool. */
  end(): Promise<unknown>
}

export interface Target {
  readonly engine: Engine
  readonly primary: string
  readonly replica: string
  /** Of each pool. */
  readonly size: number
}

export interface Stack {
  readonly name: string
  /** False if both pools act as `db.pool`. The primary then serves a job and a POST, and so the whole workload. */
  readonly keepsRouting: boolean
  /** The work in flight that the plain pools finish when they are ended. A transaction may also read beside itself. */
  readonly finishesAtShutdown: Readonly<Record<Engine, 'transactions' | 'statements' | 'nothing'>>
  /** Opens the pools with Tidemark and these options, or the plain pools if there are none. */
  open(target: Target, options: object | undefined): Promise<TwoPools>
}
