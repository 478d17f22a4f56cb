/** Finds what endangers the guarantee in a cluster of any engine, or makes it expensive. Pure functions of the nodes' answers. */
import { entryOf, type ShownEntry } from '../../../core/commit-wait/entry.js'
import { LAG_DEFAULTS } from '../../../core/node/lag-limits.js'
import { duration } from '../../../core/support/duration.js'
import type { Advice, ExaminedServer, Problem, ServerStatus } from './admin.js'
import { entryProblems, keptOut } from './entry-findings.js'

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

const STUCK: Problem = {
  severity: 'warning',
  found: `is stuck: it lacks writes that may be older than ${duration(LAG_DEFAULTS.stuckMs)}`,
  why: 'other servers take its reads as far as they have room, and the rest get old data',
  advice: 'look for an error of replication in its log, and at its load',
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
      ...(isPrimary(status) ? entryProblems(entries, reports.length) : []),
      ...(replica === undefined ? [] : keptOut(entries, replica, reports.length)),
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
      found: 'not one node can be used',
      why: 'nothing can be read or written',
      advice: 'read the findings for each node',
    })
  } else if (!hasPrimary) {
    problems.push({
      severity: 'fatal',
      found: 'there is no primary that can be used',
      why: 'writes fail, and so do reads of a write that no replica has applied',
      advice:
        primaries > 0 || facts.some(({ isResting }) => isResting)
          ? 'read the findings for each node'
          : 'give the URL of the primary too, or promote a replica',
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
      why: 'this is a split brain: a write to one of them never reaches the others',
      advice: `choose the primary (${advice.choosePrimary}), and rebuild every other one ${advice.asReplica}`,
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

/**
 * The finding for a server that takes writes beside the primary. `problem` begins with a sentence about the server,
 * which the finding quotes. The other sentences are advice, which the finding replaces by its own.
 */
export function secondWriter({ problem }: ServerStatus, advice: Advice): Problem {
  return {
    severity: 'warning',
    found: problem?.split('. ')[0]?.replace(/\.$/, '') ?? 'takes writes beside the primary',
    why: 'what is written to it never reaches the primary',
    advice: `rebuild it ${advice.asReplica}. If it is to be the primary: ${advice.choosePrimary}`,
  }
}

export function unusable({ problem }: ServerStatus): Problem {
  return {
    severity: 'warning',
    found: `is not used: ${problem?.replace(/\.$/, '')}`,
    why: 'Tidemark sends it no reads and no writes',
    advice: 'repair it, or leave out its URL',
  }
}

/** The finding for a server that does not answer. `alsoCheck`: what else may keep the user out. */
export function silent(message: string, alsoCheck: string): Problem {
  return {
    severity: 'warning',
    found: `does not answer: ${message}`,
    why: 'Tidemark cannot use it',
    advice: `check that the server runs, that the address is right, and ${alsoCheck}`,
  }
}

/** The finding for a primary on which processes show different bounds of commit wait. */
export function otherBounds(shown: readonly ShownEntry[] | undefined, status: ServerStatus): Problem[] {
  const bounds = new Map(shown?.map(entryOf).map(({ boundMs, by }) => [boundMs, `${boundMs} ms (${by})`]))
  if (bounds.size < 2 || !isPrimary(status)) return []
  return [
    {
      severity: 'note',
      found: `its clients have different bounds of commit wait: ${[...bounds.values()].join(', ')}`,
      why: 'replicas serve only while they lag by less than the least bound',
      advice: 'give all processes the same commitWaitMs',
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
      found: `shows the primary as it was ${duration(stalenessMs)} ago`,
      why: 'for about that long after a write, its author reads from other nodes',
      advice: 'look at its load, its disk and the network to it',
    },
  ]
}
