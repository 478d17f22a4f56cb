/** Finds what endangers the guarantee on a MySQL or MariaDB server. Pure functions of the servers' answers. */
import type { ShownEntry } from '../../../core/engine/entry-board.ts'
import type { Advice, ExaminedServer, Problem, ServerStatus } from '../../sql/admin/admin.ts'
import { type ConnectionFailure, connectionProblem, type LoginAdvice } from '../../sql/admin/connection-problem.ts'
import { longLag, otherBounds, secondWriter, unusable } from '../../sql/admin/findings.ts'
import { describeFilter, type Filter, privilegesForFilters } from '../server/filters.ts'
import { parseGtids } from '../server/gtid-set.ts'
import { isMariadb, isOn, type Row } from '../server/internal-queries.ts'
import type { LogStart } from '../server/log-start.ts'
import { isActiveBeside, mayBePassiveBeside, memberOf, replicateFromEachOther } from '../server/pair.ts'
import { doubtfulOrigins, executedOf, incarnationOf, refusalOf } from '../server/positions.ts'
import { type Replication, sourceNameOf } from '../server/replication.ts'
import { errantAdvice, variableDifferences } from '../server/rows-view.ts'

export interface ServerFacts {
  /** The answer to `CHECK`. */
  readonly row: Row
  /** The answers to `GROUP` and {@link SETTINGS}. */
  readonly settings: Row
  readonly replication: Replication
  /** `undefined`: the user may not ask. */
  readonly logFilters: readonly Filter[] | undefined
  /** Only on a MariaDB replica, and if the user may ask. */
  readonly logStart?: LogStart | undefined
  readonly memoryTables: readonly string[]
  readonly entries?: readonly ShownEntry[]
}

export type Inspection = ServerFacts | { readonly failure: ConnectionFailure }

export const SETTINGS = `SHOW VARIABLES WHERE Variable_name IN ('innodb_flush_log_at_trx_commit', 'sync_binlog', 'sql_log_bin')`

export const ADVICE: Advice = {
  asReplica: 'as a replica, from a new copy of the primary',
  choosePrimary: 'make it the only server with read_only = OFF',
}

const LOGIN_ADVICE: LoginAdvice = {
  credentials:
    "check the user name in the URL, the password in the URL or MYSQL_PWD, and that the account's host matches this machine",
  'client-host': 'create an account whose host matches this machine',
  database: 'check the database name at the end of the URL, and that the user has privileges on it',
}

/** Without TLS, caching_sha2_password needs the server's key for any password that it has not cached, including a wrong one. */
const NEEDS_KEY =
  'check the password, because a wrong one also causes this error. If it is correct, use TLS, or on a trusted network add ?allowPublicKeyRetrieval=true to the URL'
const CHECK_TLS = "check the URL's TLS options, and that the server's certificate is trusted and matches its host name"
const ONLY_READ_POOL = 'this replica’s results may differ from the primary’s, so at most the read pool uses it'

const warning = (found: string, why: string, advice: string): Problem => ({ severity: 'warning', found, why, advice })
const asMember = ({ row, replication }: ServerFacts) => memberOf(row, replication)

/** Whether it is writable, and either replicates from nobody or is the active server of a pair. */
function takesWrites(facts: ServerFacts, all: readonly ServerFacts[]): boolean {
  if (isOn(facts.row.read_only)) return false
  return facts.replication.follows !== true || all.some(other => isActiveBeside(asMember(facts), asMember(other)))
}

const RESTING = warning(
  'is read-only, and other servers replicate from it',
  'writes fail, and reads that need the primary work only while every other server is reachable and replicates from this one',
  'after the maintenance, set read_only = OFF. In a switchover, set it on the new primary instead',
)

const BOTH_WRITABLE = warning(
  'is writable, and so is its source, which replicates from it',
  'processes use the server that is configured as primary. If there is none, a new process uses neither',
  'set read_only = ON on the passive server only',
)

const BOTH_READ_ONLY = warning(
  'is read-only, and so is its source, which replicates from it',
  'neither is the primary, so writes fail',
  'set read_only = OFF on one of the two, once it has applied the transactions of the other',
)

/** Whether it replicates from nobody, and another server replicates from it. */
function isSource({ row, replication }: ServerFacts, all: readonly Inspection[]): boolean {
  const server = sourceNameOf(row)
  const follows = (other: Inspection) => 'row' in other && other.replication.follows && other.replication.source === server
  return replication.follows === false && server !== undefined && all.some(follows)
}

/** `all`: the answers of all servers of the cluster. */
export function examined(name: string, inspection: Inspection, all: readonly Inspection[]): ExaminedServer {
  if ('failure' in inspection) return { name, problems: () => [failureProblem(inspection.failure)] }

  const answered = all.filter(each => 'row' in each)
  const version = /^[\d.]+(-MariaDB)?/.exec(inspection.row.version ?? '')?.[0] ?? '?'
  const mayBePassive = answered.some(other => mayBePassiveBeside(asMember(inspection), asMember(other)))
  const isResting = !answered.some(each => takesWrites(each, answered)) && isSource(inspection, all) && !mayBePassive
  return {
    name,
    facts: {
      version,
      takesWrites: takesWrites(inspection, answered),
      isResting,
      incarnation: incarnationOf(inspection.row),
      entries: inspection.entries,
    },
    problems: (status, hasPrimary) => [
      ...(isResting ? [RESTING] : []),
      ...problemsOf(inspection, status, hasPrimary, answered),
      ...(status.usable && all.length > 1 ? unreplicated(inspection, answered) : []),
    ],
  }
}

function failureProblem(failure: ConnectionFailure): Problem {
  const problem = connectionProblem(failure, LOGIN_ADVICE)
  const found = `login failed: ${failure.message}`
  if (/public ?key/i.test(failure.message)) return { ...problem, found, advice: NEEDS_KEY }
  if (/certificate|secure connection/i.test(failure.message)) return { ...problem, found, advice: CHECK_TLS }
  return problem
}

function problemsOf(facts: ServerFacts, status: ServerStatus, hasPrimary: boolean, all: readonly ServerFacts[]): Problem[] {
  const writers = all.filter(each => takesWrites(each, all))
  const isPrimary = takesWrites(facts, all)
  if (isPrimary && !status.usable && hasPrimary) return [secondWriter(status, ADVICE)]

  const refusal = refusalOf(facts.row, { isPrimary, group: facts.settings })
  if (refusal !== undefined) {
    const [found = '', advice = 'use it as the only server'] = refusal.split('. ')
    return [warning(found, isPrimary ? 'the primary serves every read' : 'this replica serves no reads', advice)]
  }

  return [
    ...(status.usable ? [] : [unusable(status)]),
    ...gaps(facts.row, all),
    ...(isPrimary || writers.length !== 1
      ? []
      : [...missingDomains(facts.row, writers[0]!.row), ...missingOrigins(facts, writers[0]!, all)]),
    ...otherBounds(facts.entries, status),
    ...(isPrimary
      ? relaxedFlushing(facts.settings)
      : [
          ...readOnlyProblems(facts, all),
          ...replicaProblems(facts),
          ...errant(facts, writers),
          ...otherVariables(facts, writers),
          ...longLag(status),
        ]),
  ]
}

/** What replicas may lack although they have every GTID. */
function unreplicated(facts: ServerFacts, all: readonly ServerFacts[]): Problem[] {
  const { row, settings, replication, logFilters, memoryTables } = facts
  const isPrimary = takesWrites(facts, all)
  if (refusalOf(row, { isPrimary, group: settings }) !== undefined) return []

  const filters = isPrimary ? logFilters : replication.filters
  const why = 'the primary serves all reads of those tables, all views and all read-only transactions'
  const note = (found: string, advice: string): Problem => ({ severity: 'note', found, why, advice })
  const misses = (...parts: [string, string, string]): Problem => ({ ...warning(...parts), mayMissWrites: true })
  const problems = (filters ?? []).map(filter =>
    note(
      `has the filter ${describeFilter(filter)}`,
      'if the filter excludes application tables, remove it and rebuild the replicas',
    ),
  )

  if (filters === undefined) {
    const hidden = 'if the server has filters, reads of the filtered tables miss writes'
    problems.push(
      misses('the user lacks permission to read the replication filters', hidden, `grant ${privilegesForFilters(row)}`),
    )
  }

  if (isPrimary && settings.sql_log_bin === 'OFF') {
    problems.push(
      misses('sql_log_bin = OFF for this user', "the user's writes are not replicated", 'remove the setting from init_connect'),
    )
  }

  if (isPrimary && memoryTables.length > 0) {
    problems.push(note(`has MEMORY tables, which a replica empties when it restarts: ${memoryTables.join(', ')}`, 'use InnoDB'))
  }

  return problems
}

function relaxedFlushing({ innodb_flush_log_at_trx_commit: rows, sync_binlog: log }: Row): Problem[] {
  const lostRows = 'a crash can lose rows but keep their GTIDs, so Tidemark cannot detect the loss'
  const lostLog = 'after a power failure the server reuses GTIDs, so replicas appear to have writes that they are missing'
  return [
    ...(rows === '0' || rows === '2' ? [warning(`innodb_flush_log_at_trx_commit = ${rows}`, lostRows, 'set it to 1')] : []),
    ...(log !== '1' ? [warning(`sync_binlog = ${log}`, lostLog, 'set it to 1')] : []),
  ]
}

function gaps({ executed }: Row, all: readonly ServerFacts[]): Problem[] {
  return [...parseGtids(executed ?? '')]
    .filter(([, { complete, highest }]) => complete < highest)
    .map(([origin, { complete, highest }]) => {
      const missing = `${origin}:${complete + 1n}`
      const found = `has a gap in its GTIDs: it lacks ${missing}, but has number ${highest}`
      const why = 'transactions after a gap do not count as applied, so the users who wrote them read from the primary'
      if (!isSharedGap(origin, complete, all)) {
        return warning(
          found,
          why,
          'set replica_preserve_commit_order = ON. If the gap persists, rebuild the server from a new copy',
        )
      }

      return warning(
        found,
        `${why}, as do reads with latest or commit wait`,
        `the primary has this gap too, and so would a new copy. If the gap persists and no other server has those transactions, commit an empty one on the primary for each missing number: SET gtid_next = '${missing}'; BEGIN; COMMIT; SET gtid_next = 'AUTOMATIC'`,
      )
    })
}

/** Whether the primary has the gap after `last`, and no server that answered can have the next transaction. */
function isSharedGap(origin: string, last: bigint, all: readonly ServerFacts[]): boolean {
  const progressOf = ({ row }: ServerFacts) => parseGtids(row.executed ?? '').get(origin) ?? { complete: 0n, highest: 0n }
  const beyond = all.filter(server => progressOf(server).highest > last)

  const includesPrimary = beyond.some(server => takesWrites(server, all) || isSource(server, all))
  return includesPrimary && beyond.every(server => progressOf(server).complete === last)
}

/**
 * MariaDB's domains that only the primary's `gtid_slave_pos` names. Neither a dump nor replication passes them on, so
 * nothing shows whether a replica has their transactions.
 */
function missingDomains(replica: Row, primary: Row): Problem[] {
  const domainOf = (origin: string) => origin.split('-')[0]
  const named = [primary.logged, replica.logged, replica.replicated].flatMap(list => [...parseGtids(list ?? '').keys()])
  return [...parseGtids(primary.replicated ?? '')]
    .filter(([origin]) => !named.some(other => domainOf(other) === domainOf(origin)))
    .map(([origin, { highest }]) =>
      warning(
        `has no transaction of domain ${domainOf(origin)}, but the primary's gtid_slave_pos has ${origin}-${highest}`,
        'the replica counts as behind, so users who have written read from the primary, as do reads with latest or commit wait',
        `if the replica has those rows, as from a later dump, run on it: STOP REPLICA; SET GLOBAL gtid_slave_pos = CONCAT_WS(',', NULLIF(@@gtid_slave_pos, ''), '${origin}-${highest}'); START REPLICA`,
      ),
    )
}

/** Earlier primaries whose commits a MariaDB replica may have skipped. A log that names them settles the doubt for good. */
function missingOrigins({ row, settings, logStart }: ServerFacts, primary: ServerFacts, all: readonly ServerFacts[]): Problem[] {
  const asPrimary = { isPrimary: true, group: primary.settings }
  if (refusalOf(primary.row, asPrimary) !== undefined) return []
  const ofPrimary = executedOf(primary.row, asPrimary)
  const servers = all.flatMap(each => sourceNameOf(each.row) ?? [])
  const around = { isPrimary: false, group: settings, ofPrimary, servers, logStart }
  const doubtful = doubtfulOrigins(row, around)
  if (doubtful.length === 0) return []

  const proved = [...executedOf(row, around).applied].filter(([origin]) => ofPrimary.highest.has(origin))
  const gtids = (ends: typeof doubtful) => ends.map(([origin, end]) => `${origin}-${end}`).join()
  const state = gtids([...proved, ...doubtful].sort(([, one], [, other]) => Number(one - other)))
  // The value must be a literal. MariaDB 10.11 deadlocks if it reads a variable such as @@gtid_slave_pos.
  const reset = `STOP REPLICA; RESET MASTER; SET GLOBAL gtid_binlog_state = '${state}'; START REPLICA`
  const grant = logStart === undefined ? 'grant BINLOG MONITOR, so that Tidemark can see where that log begins. Or ' : ''
  return [
    warning(
      `may have skipped the transactions up to ${gtids(doubtful)}, which its binary log does not name`,
      'the replica counts as behind, so users who have written read from the primary, as do reads with latest or commit wait',
      `${grant}rebuild the replica if it lacks those rows. If it has them, as from a later dump, and nothing needs its binary logs, run on it: ${reset}`,
    ),
  ]
}

/** What is wrong with `read_only` on a server that is not the primary. */
function readOnlyProblems(facts: ServerFacts, all: readonly ServerFacts[]): Problem[] {
  const own = asMember(facts)
  const partner = all.map(asMember).find(other => replicateFromEachOther(own, other))
  if (partner?.isWritable === own.isWritable) return [own.isWritable ? BOTH_WRITABLE : BOTH_READ_ONLY]
  if (isOn(facts.row.read_only)) return []

  const why = 'other programs can write to it, and it will look like a primary if replication stops'
  const advice = `set ${isMariadb(facts.row) ? '' : 'super_'}read_only = ON`
  // The active server of a pair looks like this while the passive one is down or does not replicate.
  const isOnlyWritable = all.every(other => other === facts || isOn(other.row.read_only))
  const choice = `if it should be the primary, run STOP REPLICA on it. Otherwise ${advice}`
  return [warning('is a replica, but not read-only', why, isOnlyWritable ? choice : advice)]
}

function replicaProblems({ row, replication: { follows, status } }: ServerFacts): Problem[] {
  const problems: Problem[] = []
  const stopped = Object.entries(status ?? {}).filter(([name, is]) => /_(IO|SQL)_Running$/.test(name) && is !== 'Yes')
  if (stopped.length > 0) {
    const found = stopped.map(([name, is]) => `${name} is ${is}`).join(' and ')
    const advice = 'look for the error in SHOW REPLICA STATUS, and run START REPLICA'
    problems.push({ ...warning(found, 'the replica receives no new writes', advice), isStuck: true })
  }

  if (follows === undefined) {
    problems.push({
      severity: 'note',
      found: 'the user lacks permission to run SHOW REPLICA STATUS',
      why: 'this command cannot detect stopped replication, and if two servers accept writes, a new process uses neither',
      advice: `grant ${isMariadb(row) ? 'REPLICA MONITOR' : 'REPLICATION CLIENT'}`,
    })
  }

  return problems
}

function otherVariables(replica: ServerFacts, [primary, ...others]: readonly ServerFacts[]): Problem[] {
  if (primary === undefined || others.length > 0) return []
  return variableDifferences(replica.settings, primary.settings).map(({ found, advice }) =>
    warning(found, ONLY_READ_POOL, advice),
  )
}

/** Transactions that began on the replica itself, and that the primary lacks. */
function errant(replica: ServerFacts, [primary, ...others]: readonly ServerFacts[]): Problem[] {
  if (primary?.row.own === undefined || others.length > 0) return []
  const { own, highest } = executedOf(replica.row, { isPrimary: false, group: replica.settings })
  const ofPrimary = executedOf(primary.row, { isPrimary: true, group: primary.settings })
  // The members of a replication group share their name.
  const origins = own.filter(origin => !ofPrimary.own.includes(origin))
  return origins
    .filter(origin => (highest.get(origin) ?? 0n) > (ofPrimary.highest.get(origin) ?? 0n))
    .map(origin => ({
      ...warning(
        `has errant transactions of ${origin}, up to number ${highest.get(origin)}`,
        ONLY_READ_POOL,
        errantAdvice(origin, (ofPrimary.highest.get(origin) ?? 0n) + 1n),
      ),
      mayMissWrites: true,
    }))
}
