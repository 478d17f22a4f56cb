/** Finds what endangers the guarantee in a cluster of any engine, or makes it expensive. Pure functions of the nodes' answers. */

import type { ShownEntry } from '../../../core/engine/entry-board.ts'
import { isTooSkewed } from '../../../core/node/clock-skew.ts'
import { LAG_DEFAULTS } from '../../../core/node/lag-limits.ts'
import { duration } from '../../../core/time/duration.ts'
import { entryOf } from '../../../modes/commit-wait/entry.ts'
import type { Advice, ExaminedServer, Problem, ServerStatus } from './admin.ts'
import { entryProblems, keptOut } from './entry-findings.ts'

export interface Finding extends Problem {
  /** The region that the finding is about, if there are several. */
  readonly region: string | undefined
  /** `undefined`: the finding is about the whole cluster, or the whole region. */
  readonly node: string | undefined
}

export interface NodeReport {
  readonly status: ServerStatus
  readonly server: ExaminedServer
}

const SEE_SERVERS = 'see the findings for each server'

const STUCK: Problem = {
  severity: 'warning',
  found: `is stuck: it is missing writes that may be more than ${duration(LAG_DEFAULTS.stuckMs)} old`,
  why: 'other servers take over its reads while they have capacity, and the remaining reads return stale data',
  advice: 'check its log for replication errors, and check its load',
  isStuck: true,
}

/** All findings about one cluster, the worst first. `region`: the cluster's region, if there are several. */
export function findingsOf(reports: readonly NodeReport[], advice: Advice, region?: string): Finding[] {
  const hasPrimary = reports.some(({ status }) => isPrimary(status))
  return worstFirst([
    ...clusterProblems(reports, hasPrimary, advice).map(problem => ({ ...problem, region, node: undefined })),
    ...serverFindings(reports, hasPrimary, region),
  ])
}

/** The findings about each server. */
export function serverFindings(reports: readonly NodeReport[], hasPrimary: boolean, region?: string): Finding[] {
  const entries = reports.find(({ status }) => isPrimary(status))?.server.facts?.entries ?? []
  return reports.flatMap(({ server, status }) => {
    const replica = status.role === 'replica' ? server.facts?.incarnation : undefined
    return [
      ...server.problems(status, hasPrimary),
      ...clockSkew(status),
      ...(isPrimary(status) ? entryProblems(entries, reports.length) : []),
      ...(replica === undefined ? [] : keptOut(entries, replica)),
    ].map(problem => ({ ...problem, region, node: status.node }))
  })
}

export function worstFirst(findings: readonly Finding[]): Finding[] {
  const rank = { fatal: 0, warning: 1, note: 2 }
  return findings.toSorted((a, b) => rank[a.severity] - rank[b.severity])
}

export function isPrimary({ usable, role }: ServerStatus): boolean {
  return usable && role === 'primary'
}

function clusterProblems(reports: readonly NodeReport[], hasPrimary: boolean, advice: Advice): Problem[] {
  const problems: Problem[] = []
  const usable = reports.filter(({ status }) => status.usable)
  const facts = reports.flatMap(({ server }) => server.facts ?? [])
  const primaries = facts.filter(({ takesWrites }) => takesWrites).length
  if (usable.length === 0) {
    problems.push({
      severity: 'fatal',
      found: 'no server is usable',
      why: 'all reads and writes fail',
      advice: SEE_SERVERS,
    })
  } else if (!hasPrimary) {
    problems.push({
      severity: 'fatal',
      found: 'there is no usable primary',
      why: 'writes fail, as do reads that need a write which no replica has applied',
      advice:
        primaries > 0 || facts.some(({ isResting }) => isResting)
          ? SEE_SERVERS
          : `${facts.length < reports.length ? SEE_SERVERS : "add the primary's URL"}. Promote a replica only if the primary has failed`,
    })
  }

  const systems = new Set(facts.map(({ system }) => system)).size
  if (systems > 1) {
    problems.push({
      severity: 'warning',
      found: `these servers belong to ${systems} different systems`,
      why: 'they do not replicate from each other, so Tidemark uses only the system of the first server that responds',
      advice: 'remove the URLs of the other systems',
    })
  }

  if (primaries > 1 && systems === 1 && !hasPrimary) {
    problems.push({
      severity: 'warning',
      found: `${primaries} servers accept writes, and none is used as the primary`,
      why: 'this is a split brain: a write to one of them never reaches the others',
      advice: `choose the primary (${advice.choosePrimary}), and rebuild each of the others ${advice.asReplica}`,
    })
  }

  if (usable.length > 0 && !usable.some(({ status }) => status.role === 'replica')) {
    problems.push({
      severity: 'note',
      found: 'there is no usable replica',
      why: 'the primary serves every read',
      advice: reports.length > usable.length ? SEE_SERVERS : "add the replicas' URLs",
    })
  }

  return problems
}

/**
 * The finding for a server that takes writes beside the primary. `problem` begins with a sentence about the server,
 * which the finding quotes. The other sentences are advice, which the finding replaces by its own.
 */
export function secondWriter({ problem }: ServerStatus, advice: Advice): Problem {
  return {
    severity: 'warning',
    found: problem?.split('. ')[0]?.replace(/\.$/, '') ?? 'accepts writes, but is not the primary',
    why: 'writes to this server never reach the primary',
    advice: `rebuild it ${advice.asReplica}. If it should be the primary: ${advice.choosePrimary}`,
  }
}

export function unusable({ problem }: ServerStatus): Problem {
  return {
    severity: 'warning',
    found: `is not used: ${problem?.replace(/\.$/, '')}`,
    why: 'Tidemark sends no reads or writes to this server',
    advice: 'repair the server, or remove its URL',
  }
}

/** The finding for a primary on which processes show different bounds of commit wait. */
export function otherBounds(shown: readonly ShownEntry[] | undefined, status: ServerStatus): Problem[] {
  const bounds = new Map(shown?.map(entryOf).map(({ boundMs, by }) => [boundMs, `${boundMs} ms (${by})`]))
  if (bounds.size < 2 || !isPrimary(status)) return []
  return [
    {
      severity: 'note',
      found: `its clients use different values of commitWaitMs: ${[...bounds.values()].join(', ')}`,
      why: 'replicas serve reads only while their replication lag is below the smallest value',
      advice: 'give all processes the same commitWaitMs',
    },
  ]
}

function clockSkew({ clockSkewMs }: ServerStatus): Problem[] {
  if (clockSkewMs === undefined || !isTooSkewed(clockSkewMs)) return []
  return [
    {
      severity: 'warning',
      found: `its clock is ${duration(Math.abs(clockSkewMs))} ${clockSkewMs < 0 ? 'behind' : 'ahead of'} the primary's`,
      why: 'other servers take its transactions, and its reads that use the current time',
      advice: "synchronize the servers' clocks, for example with NTP",
    },
  ]
}

/** The finding for a replica, if it is far behind. */
export function longLag({ stalenessMs, isStuck, usable }: ServerStatus): Problem[] {
  if (isStuck && usable) return [STUCK]
  if (stalenessMs === undefined || stalenessMs <= LAG_DEFAULTS.maxLagMs) return []
  return [
    {
      severity: 'note',
      found: `replication lag is ${duration(stalenessMs)}`,
      why: 'after a write, the user reads from other servers for about that long',
      advice: "check the replica's load, its disk, and its network connection to the primary",
    },
  ]
}
