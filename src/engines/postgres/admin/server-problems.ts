/** Finds what endangers the guarantee on a PostgreSQL server, or makes it expensive. Pure functions of the server's answers. */

import { duration } from '../../../core/time/duration.ts'
import type { Advice, ExaminedServer, Problem, ServerStatus } from '../../sql/admin/admin.ts'
import { connectionProblem, type LoginAdvice } from '../../sql/admin/connection-problem.ts'
import { isPrimary, longLag, otherBounds, secondWriter, unusable } from '../../sql/admin/findings.ts'
import { BALANCING_PGPOOL } from '../connections/identify/pgpool.ts'
import type { Inspection, InspectionFailure, ServerFacts } from './inspect.ts'
import { type LackingTables, lackingTablesProblems } from './lacking-tables.ts'
import { regionProblems } from './region-problems.ts'
import { tlsAdvice } from './tls-advice.ts'

const MIN_VERSION = 130_000

export const ADVICE: Advice = {
  asReplica: 'as a standby (pg_rewind or a new base backup)',
  choosePrimary: 'npx --no tidemark use-primary NAME URL…',
}

const LOGIN_ADVICE: LoginAdvice = {
  credentials: 'check the user name in the URL, and the password in the URL, PGPASSWORD or .pgpass',
  'client-host': 'allow this user, database and client address in pg_hba.conf. If the entry is hostssl, set sslmode in the URL',
  database: 'check the database name at the end of the URL, and that the user has the CONNECT privilege on it',
}

const WITHOUT_POSITIONS: Problem = {
  severity: 'warning',
  found: 'refuses position queries',
  why: 'Tidemark works like a plain pool, so the primary serves every read',
  advice: 'allow the role to call functions such as pg_current_wal_insert_lsn(). This is not possible on Amazon Aurora',
}

/** A region beside others. */
export interface RegionOfSeveral {
  /** The number of other regions. */
  readonly others: number
  /** For each primary, the primaries of other regions whose last writes do not arrive there. See `late-regions.ts`. */
  readonly late: ReadonlyMap<string, readonly string[]>
}

/** `several`: the server's region, if there are several regions. `lacking`: see `lacking-tables.ts`. */
export function examined(
  name: string,
  inspection: Inspection,
  several?: RegionOfSeveral,
  lacking?: LackingTables,
): ExaminedServer {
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
      ...lackingTablesProblems(lacking, status),
      ...otherBounds(facts?.entries, status),
      ...(isPrimary(status) && facts?.region !== undefined
        ? regionProblems(facts.region, several?.others ?? 0, several?.late.get(name) ?? [], facts.user)
        : []),
    ],
  }
}

function nodeProblems(inspection: Inspection, status: ServerStatus, hasPrimary: boolean): Problem[] {
  if (status.usable && status.role === 'primary' && !status.balanced && status.applied === undefined) return [WITHOUT_POSITIONS]
  if ('failure' in inspection) return [failureProblem(inspection.failure)]
  if ('oldVersion' in inspection) return [tooOld(inspection.oldVersion)]

  const { facts } = inspection
  if (facts.versionNumber < MIN_VERSION) return [tooOld(facts.version)]
  if (!facts.recovering && !status.usable && hasPrimary) return [secondWriter(status, ADVICE)]
  const problems = facts.recovering ? standbyProblems(facts, status) : primaryProblems(facts)
  // `standbyProblems` has already said why: the user lacks a right.
  const explained = facts.recovering && !facts.maySeeReceiver
  if (!status.usable && !explained) problems.unshift(unusable(status))
  return problems
}

function failureProblem(failure: InspectionFailure): Problem {
  const problem = connectionProblem(failure, LOGIN_ADVICE)
  if (failure.hotStandbyOff) {
    return {
      ...problem,
      why: 'a standby with hot_standby = off rejects every query',
      advice: 'set hot_standby = on and restart the standby',
    }
  }
  const advice = tlsAdvice(failure.message)
  return advice === undefined ? problem : { ...problem, found: `TLS setup failed: ${failure.message}`, advice }
}

function tooOld(version: string): Problem {
  return {
    severity: 'warning',
    found: `PostgreSQL ${version} is too old`,
    why: 'it does not report the positions that Tidemark needs',
    advice: 'upgrade the server to 13 or newer',
  }
}

function primaryProblems(facts: ServerFacts): Problem[] {
  const { settings, user, maySeeReceiver, mayReadHistory, isBalancingPgpool } = facts
  const problems: Problem[] = isBalancingPgpool ? [{ severity: 'warning', ...BALANCING_PGPOOL }] : []
  if (settings.default_transaction_read_only === 'on') {
    problems.push({
      severity: 'warning',
      found: 'default_transaction_read_only = on',
      why: 'writes fail',
      advice: 'turn it off for the server, the database and the role',
    })
  }

  if (settings.synchronous_commit === 'off') {
    problems.push({
      severity: 'warning',
      found: 'synchronous_commit = off',
      why: 'if the primary crashes, it loses commits that it has already acknowledged',
      advice: 'set it to on, or at least to local. Use off only in transactions that you can afford to lose',
    })
  }

  for (const name of ['fsync', 'full_page_writes'] as const) {
    if (settings[name] !== 'off') continue
    problems.push({
      severity: 'warning',
      found: `${name} = off`,
      why: 'a power failure or an operating system crash can corrupt the database',
      advice: 'turn it on, unless this is a test server',
    })
  }

  if (!maySeeReceiver) {
    problems.push({
      severity: 'note',
      found: `role "${user}" lacks permission to read pg_stat_wal_receiver`,
      why: 'after a failover, Tidemark could not use this server as a replica, and might report intact writes as possibly lost',
      advice: grantsAdvice(user),
    })
  } else if (!mayReadHistory) {
    problems.push({
      severity: 'note',
      found: `role "${user}" cannot read the timeline history`,
      why: 'after a failover, Tidemark might report intact writes as possibly lost, and all earlier ones if the new primary was not listed',
      advice: historyAdvice(facts),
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
      why: 'the replica applies no new writes, so users who have written read from other servers',
      advice: 'run: SELECT pg_wal_replay_resume()',
      isStuck: true,
    })
  }

  if (delayMs > 0) {
    problems.push({
      severity: 'note',
      found: `recovery_min_apply_delay = ${duration(delayMs)}`,
      why: 'after a write, the user reads from other servers for that long',
      advice: "set it to 0. If the delay is intentional, remove this standby's URL instead",
    })
  }

  if (conflictMs !== 0 && settings.hot_standby_feedback === 'off') {
    problems.push({
      severity: 'note',
      found: `max_standby_streaming_delay = ${conflictMs < 0 ? '-1' : duration(conflictMs)} with hot_standby_feedback = off`,
      why: `a long query can block WAL replay ${conflictMs < 0 ? 'indefinitely' : 'for that long'}, which moves this replica's reads to other servers`,
      advice: 'set hot_standby_feedback = on. The primary then keeps dead rows for as long as a query here may need them',
    })
  }

  if (settings.recovery_target_timeline !== 'latest') {
    problems.push({
      severity: 'note',
      found: `recovery_target_timeline = ${settings.recovery_target_timeline}`,
      why: 'after a failover, this standby will not follow the new primary',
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
        found: `role "${user}" lacks permission to read pg_stat_wal_receiver`,
        why: "Tidemark cannot determine this replica's position, and therefore does not use it",
        advice: grantsAdvice(user),
      },
    ]
  }
  if (receiver === 'streaming') return []

  if (receiver === undefined && (settings.restore_command ?? '') !== '') {
    return [
      {
        severity: 'warning',
        found: 'restores WAL from an archive instead of streaming it',
        why: 'Tidemark cannot verify that it follows the primary, and therefore always treats it as behind',
        advice: 'set primary_conninfo, so that it streams from the primary',
      },
    ]
  }

  return [
    {
      severity: 'warning',
      found: receiver === undefined ? 'no WAL receiver is running' : `the WAL receiver is ${receiver}, not streaming`,
      why: 'the replica receives no new writes',
      advice:
        "look for the cause in the standby's log. Check that the primary is running, primary_conninfo here, and pg_hba.conf there",
      isStuck: true,
    },
  ]
}

/** Grants that have left the history unreadable were run without a superuser, and running them again would change nothing. */
function historyAdvice({ user, hasGrants }: ServerFacts): string {
  const withoutSuperuser = 'list every standby that can be promoted, or expect the verdict "unknown" once per earlier author'
  if (hasGrants) return `only a superuser can allow this. Without one, ${withoutSuperuser}`
  return `${grantsAdvice(user)}. Without a superuser that does not help: ${withoutSuperuser}`
}

function grantsAdvice(user: string): string {
  return `as a superuser on the primary, run the SQL printed by: npx --no tidemark grants ${user}`
}
