/** Finds what endangers the guarantee in a cluster, or makes it expensive. Pure functions of the nodes' answers. */
import type { NodeStatus } from '../../engines/postgres/index.js'
import { duration } from '../format.js'
import type { Inspection, ServerFacts } from './inspect.js'
import { regionProblems } from './region-problems.js'

export interface Finding {
  /**
   * `fatal`: no guarantee is possible. `warning`: the guarantee is in danger, or a node is useless. `note`: the guarantee costs
   * too much.
   */
  readonly severity: 'fatal' | 'warning' | 'note'
  /** The region that the finding is about, if there are several. */
  readonly region: string | undefined
  /** `undefined`: the finding is about the whole cluster, or the whole region. */
  readonly node: string | undefined
  readonly found: string
  readonly why: string
  readonly advice: string
}

export interface NodeReport {
  readonly status: NodeStatus
  readonly inspection: Inspection
}

export type Problem = Omit<Finding, 'node' | 'region'>

/** The report mentions a standby if its settings let a query stop replay of the log for longer than this. */
const LONG_CONFLICT_MS = 60_000
const LONG_LAG_MS = 10_000
const MIN_VERSION = 130_000
const AS_STANDBY = 'as a standby (pg_rewind or a new base backup)'

const WITHOUT_POSITIONS: Problem = {
  severity: 'warning',
  found: 'refuses the questions for its position',
  why: 'it is used like a plain pool: it serves every read, and no replica does',
  advice: 'let the user call functions such as pg_current_wal_insert_lsn(). Amazon Aurora does not allow that',
}

/** A region beside others. */
export interface RegionOfSeveral {
  readonly region: string
  /** The number of other regions. */
  readonly others: number
  /** For each primary, the primaries of other regions whose last writes do not arrive there. See `late-regions.ts`. */
  readonly late: ReadonlyMap<string, readonly string[]>
}

/** All findings about one cluster, the worst first. `several`: the cluster's region, if there are several regions. */
export function findingsOf(reports: readonly NodeReport[], several?: RegionOfSeveral): Finding[] {
  const hasPrimary = reports.some(isPrimary)
  const region = several?.region
  return worstFirst([
    ...clusterProblems(reports, hasPrimary).map(problem => ({ ...problem, region, node: undefined })),
    ...reports.flatMap(report => {
      const problems = [...nodeProblems(report, hasPrimary), ...replicationProblems(report, several)]
      return problems.map(problem => ({ ...problem, region, node: report.status.node }))
    }),
  ])
}

/** The findings about servers that have never answered. Nobody knows their region, so the findings name none. */
export function silentServers(reports: readonly NodeReport[]): Finding[] {
  return reports.flatMap(report =>
    nodeProblems(report, false).map(problem => ({ ...problem, region: undefined, node: report.status.node })),
  )
}

export function worstFirst(findings: readonly Finding[]): Finding[] {
  const rank = { fatal: 0, warning: 1, note: 2 }
  return findings.toSorted((a, b) => rank[a.severity] - rank[b.severity])
}

function replicationProblems(report: NodeReport, several: RegionOfSeveral | undefined): Problem[] {
  const { inspection, status } = report
  if (!isPrimary(report) || !('facts' in inspection) || inspection.facts.region === undefined) return []
  const { region, user } = inspection.facts
  return regionProblems(region, several?.others ?? 0, several?.late.get(status.node) ?? [], user)
}

function isPrimary({ status }: NodeReport): boolean {
  return status.usable && status.role === 'primary'
}

function clusterProblems(reports: readonly NodeReport[], hasPrimary: boolean): Problem[] {
  const problems: Problem[] = []
  const usable = reports.filter(({ status }) => status.usable)
  const facts = reports.flatMap(({ inspection }) => ('facts' in inspection ? [inspection.facts] : []))
  const primaries = facts.filter(({ recovering }) => !recovering).length
  if (usable.length === 0) {
    problems.push({
      severity: 'fatal',
      found: 'not one node can be used',
      why: 'nothing can be read or written',
      advice: 'read the findings for each node',
    })
  } else if (!hasPrimary) {
    problems.push({
      severity: 'fatal',
      found: 'there is no primary that can be used',
      why: 'writes fail, and so do reads of a write that no replica has applied',
      advice: primaries > 0 ? 'read the findings for each node' : 'give the URL of the primary too, or promote a standby',
    })
  }
  const systems = new Set(facts.map(({ system }) => system)).size
  if (systems > 1) {
    problems.push({
      severity: 'warning',
      found: `these nodes belong to ${systems} different systems`,
      why: 'they do not replicate each other. Tidemark uses only the system of the first node that answers',
      advice: 'leave out the URLs of the other systems',
    })
  }
  if (primaries > 1 && systems === 1 && !hasPrimary) {
    problems.push({
      severity: 'warning',
      found: `${primaries} of these nodes take writes, and none is used as the primary`,
      why: 'a write to one of them never reaches the others',
      advice: `choose the primary (npx tidemark use-primary NAME URL…), and rebuild every other one ${AS_STANDBY}`,
    })
  }
  if (usable.length > 0 && !usable.some(({ status }) => status.role === 'replica')) {
    problems.push({
      severity: 'note',
      found: 'there is no replica that can be used',
      why: 'the primary serves every read',
      advice: reports.length > usable.length ? 'read the findings for each node' : 'give the URLs of the replicas too',
    })
  }
  return problems
}

function nodeProblems({ status, inspection }: NodeReport, hasPrimary: boolean): Problem[] {
  if (status.usable && status.role === 'primary' && !status.balanced && status.applied === undefined) return [WITHOUT_POSITIONS]
  if ('failure' in inspection) {
    const { message, hotStandbyOff } = inspection.failure
    const [why, advice] = hotStandbyOff
      ? ['a standby with hot_standby = off refuses every query', 'set hot_standby = on and restart the standby']
      : [
          'Tidemark cannot use it',
          'check that the server runs, that the address is right, and that pg_hba.conf lets this user in',
        ]
    return [{ severity: 'warning', found: `does not answer: ${message}`, why, advice }]
  }
  const { facts } = inspection
  if (facts.versionNumber < MIN_VERSION) {
    return [
      {
        severity: 'warning',
        found: `PostgreSQL ${facts.version} is too old`,
        why: 'it does not report the positions that Tidemark needs',
        advice: 'upgrade the server to 13 or newer',
      },
    ]
  }
  if (!facts.recovering && !status.usable && hasPrimary) return [secondWriter(status)]
  const problems = facts.recovering ? standbyProblems(facts, status) : primaryProblems(facts)
  // `standbyProblems` has already said why: the user lacks a right.
  const explained = facts.recovering && !facts.maySeeReceiver
  if (!status.usable && !explained) problems.unshift(unusable(status))
  return problems
}

/**
 * The finding for a server that takes writes beside the primary. `problem` begins with a sentence about the server,
 * which the finding quotes. The other sentences are advice, which the finding replaces by its own.
 */
function secondWriter({ problem }: NodeStatus): Problem {
  return {
    severity: 'warning',
    found: problem?.split('. ')[0]?.replace(/\.$/, '') ?? 'takes writes beside the primary',
    why: 'what is written to it never reaches the primary',
    advice: `rebuild it ${AS_STANDBY}. If it is to be the primary: npx tidemark use-primary NAME URL…`,
  }
}

function unusable({ problem }: NodeStatus): Problem {
  return {
    severity: 'warning',
    found: `is not used: ${problem?.replace(/\.$/, '')}`,
    why: 'Tidemark sends it no reads and no writes',
    advice: 'repair it, or leave out its URL',
  }
}

function primaryProblems({ settings, user, maySeeReceiver, mayReadHistory }: ServerFacts): Problem[] {
  const problems: Problem[] = []
  if (settings.default_transaction_read_only === 'on') {
    problems.push({
      severity: 'warning',
      found: 'default_transaction_read_only = on',
      why: 'writes fail',
      advice: 'turn it off for the server, the database and the user',
    })
  }
  if (settings.synchronous_commit === 'off') {
    problems.push({
      severity: 'warning',
      found: 'synchronous_commit = off',
      why: 'a crash of the primary loses commits that it has already confirmed, and no token brings them back',
      advice: 'set it to on, or at least to local. Use off only in transactions that may be lost',
    })
  }
  for (const name of ['fsync', 'full_page_writes'] as const) {
    if (settings[name] !== 'off') continue
    problems.push({
      severity: 'warning',
      found: `${name} = off`,
      why: 'a crash of the machine can lose or corrupt everything',
      advice: 'turn it on, except for tests',
    })
  }
  if (!maySeeReceiver) {
    problems.push({
      severity: 'note',
      found: `the user ${user} may not see where a standby is`,
      why: 'after a failover this node may be a standby, and Tidemark could not use it. It may also report lost writes that are not lost',
      advice: grantsAdvice(user),
    })
  } else if (!mayReadHistory) {
    problems.push({
      severity: 'note',
      found: `the user ${user} may not read what a failover has kept`,
      why: 'after a failover Tidemark may report writes as possibly lost that are not lost',
      advice: grantsAdvice(user),
    })
  }
  return problems
}

function standbyProblems(facts: ServerFacts, status: NodeStatus): Problem[] {
  const { settings } = facts
  const problems: Problem[] = receiverProblems(facts)
  const delayMs = Number(settings.recovery_min_apply_delay)
  const conflictMs = Number(settings.max_standby_streaming_delay)
  if (facts.replayPaused) {
    problems.push({
      severity: 'warning',
      found: 'replay is paused',
      why: 'it does not get new writes, so authors read from other nodes',
      advice: 'run: SELECT pg_wal_replay_resume()',
    })
  }
  if (delayMs > 0) {
    problems.push({
      severity: 'note',
      found: `recovery_min_apply_delay = ${duration(delayMs)}`,
      why: 'for that long after a write, its author reads from other nodes',
      advice: 'set it to 0. If the delay is there to undo mistakes, keep it and leave out the URL of this standby',
    })
  }
  if ((conflictMs < 0 || conflictMs > LONG_CONFLICT_MS) && settings.hot_standby_feedback === 'off') {
    problems.push({
      severity: 'note',
      found: `max_standby_streaming_delay = ${conflictMs < 0 ? '-1' : duration(conflictMs)} with hot_standby_feedback = off`,
      why: `a long query here may stop replay ${conflictMs < 0 ? 'for ever' : 'for that long'}. Meanwhile authors read from other nodes`,
      advice: 'set hot_standby_feedback = on, or a delay of at most 30s: Tidemark repeats a cancelled read on another node',
    })
  }
  if (settings.recovery_target_timeline !== 'latest') {
    problems.push({
      severity: 'note',
      found: `recovery_target_timeline = ${settings.recovery_target_timeline}`,
      why: 'after a failover this standby does not follow the new primary',
      advice: 'set it to latest',
    })
  }
  if (status.stalenessMs !== undefined && status.stalenessMs > LONG_LAG_MS) {
    problems.push({
      severity: 'note',
      found: `shows the primary as it was ${duration(status.stalenessMs)} ago`,
      why: 'for about that long after a write, its author reads from other nodes',
      advice: 'look at its load, its disk and the network to it',
    })
  }
  return problems
}

function receiverProblems({ maySeeReceiver, receiver, settings, user }: ServerFacts): Problem[] {
  if (!maySeeReceiver) {
    return [
      {
        severity: 'warning',
        found: `the user ${user} may not see where this standby is`,
        why: 'a standby with an unknown position counts as behind, so Tidemark does not use it',
        advice: grantsAdvice(user),
      },
    ]
  }
  if (receiver === 'streaming') return []
  if (receiver === undefined && (settings.restore_command ?? '') !== '') {
    return [
      {
        severity: 'warning',
        found: 'gets its log from an archive and does not stream',
        why: 'Tidemark cannot tell whether it follows the primary, so it counts as behind for ever',
        advice: 'set primary_conninfo, so that it streams from the primary',
      },
    ]
  }
  return [
    {
      severity: 'warning',
      found: receiver === undefined ? 'no WAL receiver is running' : `the WAL receiver is ${receiver}, not streaming`,
      why: 'it gets no new writes',
      advice:
        'check that the primary runs, primary_conninfo here, and pg_hba.conf on the primary. The standby’s log has the reason',
    },
  ]
}

function grantsAdvice(user: string): string {
  return `as a superuser on the primary, run the SQL that this prints: npx tidemark grants ${user}`
}
