/** What is measured, and in which amounts. */
import type { EngineName } from './engines.ts'

export interface Workload {
  /** A file in `programs`. */
  readonly program: 'drizzle' | 'sequelize' | 'postgres' | 'mysql'
  /** Which operation the program runs, if it has several. */
  readonly operation?: string
  /** Tidemark's variants, each with a row in the result. They share one baseline. */
  readonly rows: readonly string[]
  readonly readsFromReplica: boolean
  /** Operations before the measurement. V8 optimizes a function only after thousands of calls. */
  readonly warmUp: number
  /** Operations per turn. A turn is too short for the machine's load to change much, yet long enough to fill the pool. */
  readonly turn: number
}

const REQUESTS = { readsFromReplica: true, warmUp: 6_000, turn: 40 }
const READS = { readsFromReplica: true, warmUp: 20_000, turn: 200 }
const WRITES = { readsFromReplica: false, warmUp: 20_000, turn: 200 }
/** Transactions, and writes that are flushed to disk. */
const SLOW_WRITES = { readsFromReplica: false, warmUp: 8_000, turn: 40 }

const single = (operation: string) => ({ operation, rows: [operation] })

export const WORKLOADS: Readonly<Record<EngineName, readonly Workload[]>> = {
  postgres: [
    { program: 'drizzle', rows: ['request', 'requestInSession', 'requestWaiting'], ...REQUESTS },
    { program: 'sequelize', rows: ['sequelize'], ...REQUESTS },
    { program: 'postgres', operation: 'read', rows: ['read', 'replicaPoolRead'], ...READS },
    { program: 'postgres', ...single('clientRead'), ...READS },
    { program: 'postgres', ...single('write'), ...WRITES },
    { program: 'postgres', ...single('transaction'), ...SLOW_WRITES },
    { program: 'postgres', ...single('triggerWrite'), ...WRITES },
  ],
  mysql: [
    { program: 'mysql', ...single('read'), ...READS },
    { program: 'mysql', ...single('write'), ...SLOW_WRITES },
    { program: 'mysql', ...single('transaction'), ...SLOW_WRITES },
  ],
}
