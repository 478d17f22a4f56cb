import { type Failure, runBatch } from './run-batch.ts'
import { catchUncaught } from './run-case.ts'
import type { Finding, Target, TargetSource } from './target.ts'

/** The length of a target's turn. Short turns give each target its share, whenever the time is over. */
const TURN_MS = 1_000
/** After this many failures, a target gets no more cases. */
const MAX_FAILURES = 5

export interface FuzzOptions {
  readonly sources: readonly TargetSource[]
  readonly seconds: number
  readonly seed: number
  /** Runs only one case. Take `path` and `seed` from the failure's output. */
  readonly path?: string | undefined
  readonly signal: AbortSignal
  readonly onProgress: (message: string) => void
}

export type Totals = Record<'cases' | 'accepted' | 'crashes' | 'waits', number>

export interface TargetReport extends Totals {
  readonly name: string
  /** The number of answers of each kind. */
  readonly seen: Readonly<Record<string, number>>
}

export interface FuzzReport extends Totals {
  readonly seed: number
  readonly seconds: number
  readonly targets: readonly TargetReport[]
  /** The targets that were skipped because a package is not installed. */
  readonly skipped: readonly string[]
  readonly failures: readonly Failure[]
}

interface Running {
  readonly target: Target
  readonly failures: Failure[]
  cases: number
}

const COUNTED: Record<Finding['kind'], 'accepted' | 'crashes' | 'waits'> = {
  accepted: 'accepted',
  crash: 'crashes',
  wait: 'waits',
}

/** Opens the targets, runs cases on them in turns until the time is over, and closes them. */
export async function fuzz(options: FuzzOptions): Promise<FuzzReport> {
  const release = catchUncaught()
  const running: Running[] = []
  const skipped: string[] = []
  const startedAt = performance.now()
  try {
    for (const source of options.sources) {
      options.onProgress(`Opening ${source.name} …`)
      const target = await source.open()
      if (target === undefined) skipped.push(source.name)
      else running.push({ target, failures: [], cases: 0 })
    }
    await takeTurns(running, options)
  } finally {
    for (const { target } of running) await target.close()
    release()
  }
  return summary(running, skipped, options.seed, (performance.now() - startedAt) / 1_000)
}

async function takeTurns(running: readonly Running[], options: FuzzOptions): Promise<void> {
  const { path, signal, onProgress } = options
  // The time starts after the targets are open.
  const endsAt = performance.now() + options.seconds * 1_000
  for (let round = 0; ; round++) {
    for (const each of running) {
      const leftMs = endsAt - performance.now()
      if (leftMs <= 0 || signal.aborted) return
      if (each.failures.length >= MAX_FAILURES) continue
      onProgress(`${Math.ceil(leftMs / 1_000)} s left, ${total(running)} cases; ${each.target.name} …`)
      const seed = path === undefined ? seedOf(options.seed, round) : options.seed
      const only = path === undefined ? {} : { path }
      const batch = await runBatch(each.target, {
        seed,
        timeLimitMs: Math.min(TURN_MS * (each.target.turns ?? 1), leftMs),
        ...only,
      })
      each.cases += batch.cases
      if (batch.failure !== undefined) each.failures.push(batch.failure)
    }
    if (path !== undefined || running.every(({ failures }) => failures.length >= MAX_FAILURES)) return
  }
}

/** The seed of a round. The first round uses the run's seed. So a run with a failure's seed repeats the failing cases first. */
function seedOf(seed: number, round: number): number {
  return (seed + Math.imul(round, 0x9e3779b1)) & 0x7fff_ffff
}

function total(running: readonly Running[]): number {
  return running.reduce((sum, { cases }) => sum + cases, 0)
}

function summary(running: readonly Running[], skipped: readonly string[], seed: number, seconds: number): FuzzReport {
  const targets = running.map(({ target, failures, cases }): TargetReport => {
    const totals = { cases, accepted: 0, crashes: 0, waits: 0 }
    for (const { kind } of failures) totals[COUNTED[kind]]++
    return { name: target.name, ...totals, seen: target.seen.counts }
  })
  const sum = (name: keyof Totals) => targets.reduce((all, target) => all + target[name], 0)
  return {
    cases: sum('cases'),
    accepted: sum('accepted'),
    crashes: sum('crashes'),
    waits: sum('waits'),
    seed,
    seconds: Math.round(seconds * 10) / 10,
    targets,
    skipped,
    failures: running.flatMap(({ failures }) => failures),
  }
}

/** The command that repeats the failing case. */
export function replayCommand({ target, seed, path }: Failure): string {
  return `npm run fuzz -- --target ${target} --seed ${seed} --path ${path}`
}
