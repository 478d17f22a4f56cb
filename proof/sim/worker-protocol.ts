/** The messages between a run and its threads. */
import type { Focus } from './focus.ts'
import type { PatchedSources } from './mutants/patch.ts'
import type { Coverage, SeedReport } from './seed-report.ts'

/** Indices in the shared memory of all threads. Each slot is a 32-bit integer. */
export const SLOT = Object.freeze({
  /** The number of seeds that threads have taken. */
  next: 0,
  /** If not 0, threads take no more seeds. */
  stop: 1,
  /** The number of seeds that were run. Skipped seeds do not count. */
  played: 2,
  /** The number of failed seeds. */
  failed: 3,
  /** The first of the threads' slots. Each has the seed that the thread is running. */
  first: 4,
})

export interface WorkerInput {
  readonly from: number
  readonly seeds: number
  readonly ops: number
  /** After this many failed seeds, threads take no more seeds. */
  readonly maxFailures: number
  /** Runs only the seeds that match. */
  readonly focus: Focus | undefined
  readonly sources: PatchedSources | undefined
  readonly shared: SharedArrayBuffer
  readonly slot: number
}

export type WorkerMessage =
  | { readonly kind: 'played'; readonly seeds: number; readonly ops: number; readonly coverage: Coverage }
  | { readonly kind: 'failed'; readonly report: SeedReport }
