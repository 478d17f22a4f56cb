/** What the benchmark and its programs agree on. */

/** The mode without Tidemark. Every other mode is the name of a row. */
export const PLAIN = 'plain'

/** The number of rows in `notes`, and in MySQL's `photos`. IDs start at 0. */
export const ROWS = 2_000

/** A program's only command-line argument, as JSON. */
export interface Arguments {
  readonly mode: string
  readonly operation: string | undefined
  readonly primary: string
  readonly replicas: readonly string[]
}

/** The first message of a program. One with a port is driven by HTTP requests, and the others by `run`. */
export interface Ready {
  readonly port?: number
}

export interface Cost {
  readonly cpuUs: number
  readonly wallUs: number
}

/** A program answers each command with one message. */
export interface Commands {
  /** Runs `count` operations. */
  run(count: number): Promise<Cost>
  /** `start` and `stop` enclose a turn of HTTP requests. */
  start(): void
  stop(): Cost
  replicaReads(): number
}
