/** Finds what endangers the guarantee on a PostgreSQL server, or makes it expensive. Pure functions of the server's answers. */

import { duration } from '../../../core/support/duration.js'
import type { Advice, ExaminedServer, Problem, ServerStatus } from '../../sql/admin/admin.js'
import { isPrimary, longLag, otherBounds, secondWriter, silent, unusable } from '../../sql/admin/findings.js'
import type { Inspection, ServerFacts } from './inspect.js'
import { regionProblems } from './region-problems.js'
import { tlsAdvice } from './tls-advice.js'

const MIN_VERSION = 130_000

export const ADVICE: Advice = {
  asReplica: 'as a standby (pg_rewind or a new base backup)',
  choosePrimary: 'npx --no tidemark use-primary NAME URL…',
}

const WITHOUT_POSITIONS: Problem = {
  severity: 'warning',
  found: 'refuses position queries',
  why: 'it is used like a plain pool: it serves every read, and no replica does',
  advice: 'let the user call functions such as pg_current_wal_insert_lsn(). Amazon Aurora does not allow that',
}

/** A region beside others. */
export interface RegionOfSeveral {
  /** The number of other regions. */
  readonly others: number
  /** For each primary, the primaries of other regions whose last writes do not arrive there. See `late-regions.ts`. */
  readonly late: ReadonlyMap<string, readonly string[]>
}

/** `several`: the server's region, if there are several regions. */
export function examined(name: string, inspection: Inspection, several?: RegionOfSeveral): ExaminedServer {
  const facts = 'facts' in inspection ? inspection.facts : undefined
  return {
    name,
    facts: facts && {
      version: facts.version,
      system: facts.system,
      takesWrites: !facts.recovering,
      incarnation: facts.incarnation,
      entries: facts.entries,
    },
    problems: (status, hasPrimary) => [
      ...nodeProblems(inspection, status, hasPrimary),
      ...otherBounds(facts?.entries, status),
      ...(isPrimary(status) && facts?.region !== undefined
        ? regionProblems(facts.region, several?.others ?? 0, several?.late.get(name) ?? [], facts.user)
        : []),
    ],
  }
}

function nodeProblems(inspection: Inspection, status: ServerStatus, hasPrimary: boolean): Problem[] {
  if (status.usable && status.role === 'primary' && !status.balanced && status.applied === undefined) return [WITHOUT_POSITIONS]
  if ('failure' in inspection) {
    const { message, hotStandbyOff } = inspection.failure
    const problem = silent(message, 'that pg_hba.conf lets this user in')
    if (!hotStandbyOff) return [{ ...problem, advice: tlsAdvice(message) ?? problem.advice }]
    const why = 'a standby with hot_standby = off refuses every query'
    return [{ ...problem, why, advice: 'set hot_standby = on and restart the standby' }]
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
  if (!facts.recovering && !status.usable && hasPrimary) return [secondWriter(status, ADVICE)]
  const problems = facts.recovering ? standbyProblems(facts, status) : primaryProblems(facts)
  // `standbyProblems` has already said why: the user lacks a right.
  const explained = facts.recovering && !facts.maySeeReceiver
  if (!status.usable && !explained) problems.unshift(unusable(status))
  return problems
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

function standbyProblems(facts: ServerFacts, status: ServerStatus): Problem[] {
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
      isStuck: true,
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
  if (conflictMs !== 0 && settings.hot_standby_feedback === 'off') {
    problems.push({
      severity: 'note',
      found: `max_standby_streaming_delay = ${conflictMs < 0 ? '-1' : duration(conflictMs)} with hot_standby_feedback = off`,
      why: `a long query here may stop replay ${conflictMs < 0 ? 'for ever' : 'for that long'}. Meanwhile other nodes take its reads, and with commit wait it is out of sync`,
      advice:
        'set hot_standby_feedback = on. The price: while a query runs here, VACUUM on the primary keeps the dead rows that it may need',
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
  const isExplained = problems.some(({ isStuck }) => isStuck)
  return status.isStuck && isExplained ? problems : [...problems, ...longLag(status)]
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
      isStuck: true,
    },
  ]
}

function grantsAdvice(user: string): string {
  return `as a superuser on the primary, run the SQL that this prints: npx --no tidemark grants ${user}`
}
