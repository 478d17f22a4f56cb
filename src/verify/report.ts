import { checkHistory } from '../testing/history/check-history.ts'
import type { FinalRecord, OperationRecord, VersionRecord } from '../testing/history/record.ts'
import type { HistoryReport } from '../testing/history/report.ts'
import { percentile } from './percentile.ts'
import type { Measured, Recorder } from './recorder.ts'

export interface PathReport {
  readonly path: string
  /** Reads that were answered. */
  readonly reads: number
  /** Violations of the checker's rules. */
  readonly violations: number
  /** Reads that the primary served. */
  readonly fallbacks: number
  /** Reads that went to a server outside of the region where the user was. */
  readonly elsewhere: number
  /** Median latency of the path's reads, minus the median without Tidemark on the same nodes. `null`: nothing was measured. */
  readonly addedP50Ms: number | null
  readonly addedP99Ms: number | null
  readonly writes: number
  /** Writes that were missing in an unfenced read right after them. If 0, the replicas never lagged enough to test the path. */
  readonly atRisk: number
  /** How often users were told that writes may be lost. With several regions, such a write may also just arrive late. */
  readonly told: number
  /** Acknowledged writes that are not in the database at the end. */
  readonly lostWrites: {
    /** The user was told that they may be lost. */
    readonly told: number
    /** The user read again, and was not told. Each is a violation. */
    readonly untold: number
  }
  /** Reads that failed, for example because no rung of the ladder could serve them. */
  readonly refused: number
  /** Reads whose outcome claims less than the guarantee that the session asked for. The path's ladder allows that. */
  readonly degraded: number
  /** The greatest possible age of the data in any read, in milliseconds. `null` if it was never known. */
  readonly stalenessMs: number | null
  /** The message of the first failed read. */
  readonly error: string | null
}

export interface ControlReport {
  readonly reads: number
  /** Reads that missed a write: of their own session, or as the control of `latest`, of another one. */
  readonly violations: number
  readonly replicas: readonly {
    readonly path: string
    readonly reads: number
    readonly violations: number
    /** The longest time between the acknowledgement of a write and a read that still missed it, in milliseconds. */
    readonly stalenessMs: number
  }[]
}

export interface SkippedPath {
  readonly path: string
  readonly reason: string
}

export interface RegionsReport {
  readonly names: readonly string[]
  /** Reads of users who always stay in one region. */
  readonly followers: {
    readonly reads: number
    /** Reads that their own region served. */
    readonly local: number
  }
  /** How long it took after the last request until all regions had the same rows. `null`: they still differed after 10 s. */
  readonly equalAfterMs: number | null
}

export interface VerifyReport {
  /** Whether the run proves anything. For that, unfenced reads must miss writes, and every path must serve reads. */
  readonly conclusive: boolean
  /** The reasons why the run proves nothing. */
  readonly inconclusive: readonly string[]
  /** Total of all paths. */
  readonly reads: number
  readonly writes: number
  readonly violations: number
  readonly seconds: number
  /** `injected`: the run made the replicas lag. `found`: the run relied on the lag that the replicas had by themselves. */
  readonly lag: 'injected' | 'found'
  readonly control: ControlReport
  readonly paths: readonly PathReport[]
  readonly skipped: readonly SkippedPath[]
  /** Absent if there was only one region. */
  readonly regions?: RegionsReport
  /** The first violations of each path. */
  readonly counterexamples: readonly { readonly path: string; readonly rule: string; readonly message: string }[]
}

export interface Run extends Pick<VerifyReport, 'skipped' | 'seconds' | 'lag'> {
  readonly fenced: Recorder
  readonly control: Recorder
  /** The final value of each key. */
  readonly finals: ReadonlyMap<string, string>
  /** Every value that any key has had. Default: the checker knows only the values in the recorded operations. */
  readonly versions?: readonly VersionRecord[]
}

/** Checks the recorded reads and writes, and summarizes them. */
export async function reportOf({ fenced, control, finals, versions = [], skipped, seconds, lag }: Run): Promise<VerifyReport> {
  const checked = await Promise.all(
    [...fenced.paths].map(async ([path, measured]) => ({ path, measured, history: await check(fenced, path, finals, versions) })),
  )

  const paths = checked.map(({ path, measured, history }) => pathReport(path, measured, history))
  const controlled = await controlReport(control, finals, versions)
  const inconclusive = whyNot(controlled, paths)
  return {
    conclusive: inconclusive.length === 0,
    inconclusive,
    reads: sum(paths, each => each.reads),
    writes: sum(paths, each => each.writes),
    violations: sum(paths, each => each.violations),
    seconds,
    lag,
    control: controlled,
    paths,
    skipped,
    counterexamples: checked.flatMap(({ path, history }) =>
      history.violations.map(({ rule, message }) => ({ path, rule, message })),
    ),
  }
}

/**
 * Checks the recorded operations of one path. Each path can be checked alone, since two paths never share a session or a key.
 * If a value of another path appears, the checker reports it as a value that nobody wrote.
 */
function check(
  recorder: Recorder,
  path: string,
  finals: ReadonlyMap<string, string>,
  versions: readonly VersionRecord[],
): Promise<HistoryReport> {
  const operations = recorder.records.filter(record => record.path === path)
  const ended = finalRecords(operations, finals)
  const keys = new Set(ended.map(({ key }) => key))
  return checkHistory([...operations, ...ended, ...versions.filter(({ key }) => keys.has(key))])
}

function finalRecords(operations: readonly OperationRecord[], finals: ReadonlyMap<string, string>): FinalRecord[] {
  const keys = new Set(operations.flatMap(({ writes }) => writes?.map(([key]) => key) ?? []))
  return [...keys].map((key): FinalRecord => ({ type: 'final', key, value: finals.get(key) ?? null }))
}

function pathReport(path: string, measured: Measured, { violationCount, lostWrites }: HistoryReport): PathReport {
  const { reads, writes, atRisk, fallbacks, elsewhere, told, refused, degraded, stalenessMs, error } = measured
  const added = (part: number) => {
    const [routed, raw] = [percentile(measured.fencedMs, part), percentile(measured.rawMs, part)]
    return routed === undefined || raw === undefined ? null : rounded(routed - raw)
  }

  return {
    path,
    reads,
    violations: violationCount,
    fallbacks,
    elsewhere,
    addedP50Ms: added(0.5),
    addedP99Ms: added(0.99),
    writes,
    atRisk,
    told,
    lostWrites: { told: lostWrites.reported, untold: lostWrites.unreported },
    refused,
    degraded,
    stalenessMs: stalenessMs === undefined ? null : rounded(stalenessMs),
    error: error ?? null,
  }
}

async function controlReport(
  control: Recorder,
  finals: ReadonlyMap<string, string>,
  versions: readonly VersionRecord[],
): Promise<ControlReport> {
  const replicas = await Promise.all(
    [...control.paths].map(async ([path, { reads, stalenessMs }]) => {
      const { rules } = await check(control, path, finals, versions)
      const violations = rules['read-your-writes'].violations + rules.latest.violations
      return { path, reads, violations, stalenessMs: rounded(stalenessMs ?? 0) }
    }),
  )
  return { reads: sum(replicas, each => each.reads), violations: sum(replicas, each => each.violations), replicas }
}

function whyNot({ reads, violations }: ControlReport, paths: readonly PathReport[]): string[] {
  const why: string[] = []
  if (violations === 0) {
    why.push(`none of ${reads} reads without Tidemark missed a write: the replicas did not lag enough`)
  }
  for (const { path, reads, error } of paths) {
    if (reads === 0) why.push(`“${path}” served no read${error === null ? '' : `: ${error}`}`)
  }
  return why
}

/** Rounds to microseconds. */
function rounded(ms: number): number {
  return Math.round(ms * 1_000) / 1_000
}

function sum<T>(all: readonly T[], count: (each: T) => number): number {
  return all.reduce((total, each) => total + count(each), 0)
}
