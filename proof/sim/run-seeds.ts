/** Runs many seeds on several threads. */
import { once } from 'node:events'
import { setFlagsFromString } from 'node:v8'
import { Worker } from 'node:worker_threads'
import type { Focus } from './focus.ts'
import type { PatchedSources } from './mutants/patch.ts'
import { type Coverage, type SeedReport, Tally } from './seed-report.ts'
import { SLOT, type WorkerInput, type WorkerMessage } from './worker-protocol.ts'

export interface RunOptions {
  readonly from: number
  readonly seeds: number
  /** The number of operations for each seed. */
  readonly ops: number
  readonly jobs: number
  /** Runs only the seeds that match. Default: all. */
  readonly focus?: Focus | undefined
  /** A mutant's sources, which the threads load instead of the files. */
  readonly sources?: PatchedSources
  /** The run ends after this many failed seeds. Default: no limit. */
  readonly maxFailures?: number
  readonly signal?: AbortSignal
  readonly onProgress?: (played: number, failed: number) => void
}

export interface RunReport {
  readonly seeds: number
  readonly ops: number
  /** The reports of the failed seeds, ordered by seed. */
  readonly failures: readonly SeedReport[]
  readonly coverage: Coverage
}

const WORKER = new URL('./start-worker.ts', import.meta.url)

/** A seed takes less than a second. It hangs when the process has used this much CPU time meanwhile, however busy the machine. */
const STUCK_MS = 120_000
const LOOK_EVERY_MS = 5_000
/**
 * The initial size of V8's old generation, for all threads together.
 *
 * Each collection of the old generation drops the compiled code of functions in a world, and V8 has to compile them again. With
 * V8's defaults this happens every 25 seeds, and costs a fifth of the time. A larger initial size delays the first collection.
 */
const OLD_MB = 1_024
/** The size of V8's young generation. Most objects of a world die young, so V8 should not move them before that. */
const YOUNG_MB = 32

/** Runs the seeds until all are done or enough have failed. Rejects with the seed's number if a thread dies or a seed hangs. */
export async function runSeeds(options: RunOptions): Promise<RunReport> {
  const { from, seeds, ops, jobs, focus, sources, maxFailures = Number.POSITIVE_INFINITY, signal, onProgress } = options
  const shared = new SharedArrayBuffer(4 * (SLOT.first + jobs))
  const board = new Int32Array(shared)
  const tally = new Tally()
  const failures: SeedReport[] = []
  let played = 0
  let operations = 0
  const take = (message: WorkerMessage) => {
    if (message.kind === 'played') {
      played += message.seeds
      operations += message.ops
      tally.addAll(message.coverage)
    } else failures.push(message.report)
    onProgress?.(played, failures.length)
  }
  const stop = () => Atomics.store(board, SLOT.stop, 1)
  signal?.addEventListener('abort', stop)
  // This flag applies to all threads that start later. A thread's `resourceLimits` can only set upper bounds.
  setFlagsFromString(`--initial-old-space-size=${Math.floor(OLD_MB / jobs)}`)
  setFlagsFromString(`--min-semi-space-size=${YOUNG_MB}`)
  setFlagsFromString(`--max-semi-space-size=${YOUNG_MB}`)
  const threads = Array.from({ length: jobs }, (_, slot) => {
    const workerData: WorkerInput = { from, seeds, ops, maxFailures, focus, sources, shared, slot }
    return watch(new Worker(WORKER, { workerData }), () => Atomics.load(board, SLOT.first + slot), take)
  })
  try {
    await Promise.all(threads.map(({ done }) => done))
    signal?.throwIfAborted()
  } finally {
    signal?.removeEventListener('abort', stop)
    await Promise.all(threads.map(({ end }) => end()))
  }
  failures.sort((a, b) => a.seed - b.seed)
  return { seeds: played, ops: operations, failures, coverage: tally.coverage }
}

/** Watches one thread. Settles when the thread ends. Fails if a seed takes too long. */
function watch(thread: Worker, playing: () => number, take: (message: WorkerMessage) => void) {
  let last = { seed: Number.NaN, since: process.cpuUsage() }
  const { promise: hung, reject: stuck } = Promise.withResolvers<never>()
  const timer = setInterval(() => {
    const seed = playing()
    if (seed !== last.seed) last = { seed, since: process.cpuUsage() }
    if (process.cpuUsage(last.since).user > STUCK_MS * 1_000)
      stuck(new Error(`seed ${seed} hangs: it has taken more than ${STUCK_MS} ms of CPU time`))
  }, LOOK_EVERY_MS)
  thread.on('message', take)
  const failed = once(thread, 'exit').catch((cause: unknown) => {
    const said = cause instanceof Error ? cause.message : String(cause)
    throw new Error(`the thread died while it ran seed ${playing()}: ${said}`, { cause })
  })
  const done = Promise.race([failed, hung]).finally(() => clearInterval(timer))
  return {
    done,
    end: async () => {
      clearInterval(timer)
      await thread.terminate()
    },
  }
}
