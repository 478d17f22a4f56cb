import type { PathReport, RegionsReport, VerifyReport } from '../../verify/report.ts'
import type { Target } from '../../verify/targets/target.ts'
import { duration } from '../format.ts'
import { type Cell, type Column, table } from '../table.ts'
import type { Paint } from '../terminal.ts'

/** The greatest number of violations that the report shows for each path (way to read the data). */
const MAX_COUNTEREXAMPLES = 3

export interface VerifyVerdict {
  readonly kind: 'holds' | 'violated' | 'inconclusive'
  readonly text: string
}

/** Users who stay in one region must get at least this share of their reads from it. Otherwise the run fails. */
const LOCAL_SHARE = 0.99

/** The result of the run in one sentence. */
export function verdictOf({ violations, conclusive, inconclusive, reads, paths, control, regions }: VerifyReport): VerifyVerdict {
  if (violations > 0) {
    const text = `The guarantee does not hold: ${violations} violations in ${reads} reads through Tidemark. That must never happen.`
    return { kind: 'violated', text }
  }

  if (regions?.equalAfterMs === null) return { kind: 'violated', text: 'The regions still differed 10 s after the last request.' }
  if (regions !== undefined && regions.followers.local < LOCAL_SHARE * regions.followers.reads) {
    return { kind: 'violated', text: `Only ${localOf(regions)}.` }
  }

  if (!conclusive) return { kind: 'inconclusive', text: `Inconclusive: ${inconclusive.join('; ')}.` }
  const text =
    `The guarantee holds: none of ${reads} reads through Tidemark on ${paths.length} paths missed a write; ` +
    `without Tidemark, ${control.violations} of ${control.reads} did.`
  return { kind: 'holds', text }
}

const COLUMNS: readonly Column[] = [
  { title: 'path' },
  ...['reads', 'at risk', 'violations', 'fallbacks', 'refused', 'added p50', 'added p99', 'staleness'].map(
    title => ({ title, align: 'right' }) as const,
  ),
]

/** The report as text: a table of the paths (ways to read the data), skipped paths, changes to the cluster, and violations. */
export function describeReport(report: VerifyReport & Pick<Target, 'changed'>, paint: Paint): string[] {
  const { paths, control, skipped, regions, counterexamples } = report
  const controls = control.replicas.map(({ path, reads, violations, stalenessMs }): Cell[] => [
    { text: `${path} (without Tidemark)`, style: 'dim' },
    String(reads),
    '',
    { text: String(violations), style: violations > 0 ? 'green' : 'yellow' },
    ...['', '', '', ''],
    milliseconds(stalenessMs),
  ])

  return [
    ...table(COLUMNS, [...paths.map(rowOf), ...controls], paint),
    ...(regions === undefined ? [] : describeRegions(regions)),
    ...skipped.map(({ path, reason }) => paint('dim', `Skipped: ${path}; ${reason}.`)),
    ...report.changed.map(each => paint('dim', `Changed and restored: ${each}.`)),
    ...paths.flatMap(({ path }) =>
      counterexamples
        .filter(each => each.path === path)
        .slice(0, MAX_COUNTEREXAMPLES)
        .map(({ rule, message }) => paint('red', `${path}: ${rule}: ${message}`)),
    ),
  ]
}

function describeRegions(regions: RegionsReport): string[] {
  const { equalAfterMs } = regions
  const equal = equalAfterMs === null ? [] : [`All regions had the same rows ${duration(equalAfterMs)} after the last request.`]
  return ['', `Users who do not travel: ${localOf(regions)}.`, ...equal]
}

function localOf({ followers: { reads, local } }: RegionsReport): string {
  return `${local} of ${reads} reads stayed in their region`
}

function rowOf({ path, reads, atRisk, violations, fallbacks, refused, addedP50Ms, addedP99Ms, stalenessMs }: PathReport): Cell[] {
  return [
    path,
    String(reads),
    String(atRisk),
    { text: String(violations), style: violations > 0 ? 'red' : 'green' },
    String(fallbacks),
    String(refused),
    milliseconds(addedP50Ms),
    milliseconds(addedP99Ms),
    milliseconds(stalenessMs),
  ]
}

/**
 * A time as text, such as the time that Tidemark adds to a read. It is negative if the read was faster than with the
 * plain driver, by chance or because of a cache.
 */
function milliseconds(ms: number | null): string {
  if (ms === null) return '-'
  return ms < 0 ? `-${duration(-ms)}` : duration(ms)
}
