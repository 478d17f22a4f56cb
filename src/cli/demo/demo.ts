/** The interface between the command `tidemark demo` and its two demos: `replicas-demo.ts` and `regions/regions-demo.ts`. */
import type { Paint } from '../terminal.ts'

export interface Demo {
  /** The address of the page. */
  readonly url: string
  /** One sentence about the servers. */
  readonly about: string
  /** Runs the demo with simulated visitors, and returns the result. Rejects when `options.signal` aborts. */
  runOnce(options: OnceOptions): Promise<Report>
  /** Stops everything, and removes all files. */
  close(): Promise<void>
}

export interface OnceOptions {
  /** The number of posts of each author. */
  readonly rounds: number
  readonly signal: AbortSignal
  readonly onProgress: (text: string) => void
}

export interface Report {
  /** The result for `--json`. */
  readonly json: unknown
  /** The result as an aligned table for the terminal. */
  readonly table: (paint: Paint) => readonly string[]
  readonly verdict: DemoVerdict
}

export interface DemoVerdict {
  readonly kind: 'proved' | 'failed' | 'inconclusive'
  readonly text: string
}

export interface StartOptions {
  readonly host: string
  /** 0 takes any free port. */
  readonly port: number
  readonly signal: AbortSignal
  readonly onWarning: (message: string) => void
}
