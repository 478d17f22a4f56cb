/** What the parity tests need of a pool, whichever driver it has. */
import type { Stats } from '../../src/core/events/stats.ts'
import type { Environment } from '../environments/environments.ts'

export interface Queryable {
  readonly query: (sql: string) => Promise<unknown[]>
}

export interface Pool extends Queryable {
  connect(): Promise<Queryable & { release(): void }>
}

/** Calls of a driver's own API, by name. Each resolves to what the application sees. `id` is unused in the table `notes`. */
export type Habits = Record<string, (id: number) => Promise<unknown>>

/** The driver's own pool, or one way to use Tidemark. */
export interface Way {
  readonly name: string
  readonly pool: Pool
  readonly habits: Habits
  readonly db?: {
    status(): readonly { readonly role?: string | undefined; readonly usable: boolean }[]
    stats(): Stats
  }
  /** Runs the page of one request. */
  request<T>(page: () => Promise<T>): Promise<T>
  /** Runs a statement, unless `signal` aborts first. Absent if the pool takes no signal. */
  abortable?(sql: string, signal: AbortSignal): Promise<unknown>
  close(): Promise<unknown>
}

export interface Servers {
  readonly primary: string
  readonly replicas: string[]
}

export interface ParityEngine {
  /** The server's function that sleeps. */
  readonly sleep: string
  /** Selects the server's `version`, and its own `text` as the server received it. */
  readonly echo: string
  /** The first way is the plain pool. */
  open(servers: Servers, environment: Environment): Promise<Way[]>
}

export const MODES = {
  sessions: { guarantee: 'read-your-writes', secret: 'a secret that only the tests know' },
  /** The default options. */
  latest: {},
  'commit wait': { guarantee: 'commit-wait' },
} as const

export const QUIET = { warn() {} }
