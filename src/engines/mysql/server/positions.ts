/** Turns a server's answers about its GTIDs into what the core compares. */
import { type Executed, timelineIn, type Vector } from '../../../core/position/executed.ts'
import { Position } from '../../../core/position/position.ts'
import { type GtidSet, parseGtids } from './gtid-set.ts'
import { isMariadb, isOn, type Row } from './internal-queries.ts'
import type { LogStart } from './log-start.ts'

/** Neither server has an id for a whole cluster. The core tells strangers by their GTIDs. */
export const SYSTEM = 'mysql'

/** What is known of a server besides its answer to `POSITION`. */
export interface Surroundings {
  readonly isPrimary: boolean
  /** The server from which it replicates. */
  readonly source?: string | undefined
  /** Whether it is connected to `source` now. */
  readonly isReceiving?: boolean | undefined
  /** Whether its replication may merely have been stopped. */
  readonly isSuspended?: boolean | undefined
  /** The answer to `GROUP`. */
  readonly group: Row
  /** The primary's last known GTIDs. */
  readonly ofPrimary?: Pick<Executed, 'own' | 'highest' | 'unlogged'> | undefined
  /** The server IDs of all listed servers. `undefined` while one of them is not known. */
  readonly servers?: readonly string[] | undefined
  /** Where the binary log of a MariaDB replica begins, if that is known. */
  readonly logStart?: LogStart | undefined
}

/** Names one life of one server, in the same words for all processes. */
export function incarnationOf({ own, life }: Row): string {
  return `${own}/${life}`
}

/** Why the server's numbers cannot serve as positions, and what to set. `undefined`: they can. */
export function refusalOf(row: Row, { isPrimary, group }: Surroundings): string | undefined {
  if (row.own === undefined) return 'it reports no GTIDs. Tidemark needs MySQL 8.0 or MariaDB 10.5, or a later version'
  if (isOn(row.shares_storage)) return 'it shares the storage of another server (innodb_read_only), so its GTIDs prove nothing'
  if (isOn(group.wsrep_on)) return 'it is a member of a Galera cluster, whose members do not share their GTIDs'
  if (!isMariadb(row) && row.mode !== 'ON') return 'GTIDs are off. Set gtid_mode = ON and enforce_gtid_consistency = ON'
  if (isPrimary && !isOn(row.log_bin)) return 'it has no binary log, and so no GTIDs. Set log_bin'
  if (group.group_replication_group_name && group.group_replication_gtid_assignment_block_size !== '1') {
    return 'Group Replication assigns GTIDs in blocks. Set group_replication_gtid_assignment_block_size = 1'
  }
  return undefined
}

export function executedOf(row: Row, around: Surroundings): Executed {
  const { source, isReceiving, isSuspended, group } = around
  if (isMariadb(row)) return ofMariadb(row, around)
  const executed = parseGtids(row.executed ?? '')
  const highest = raised(numbersOf(executed, 'highest'), numbersOf(parseGtids(row.owned ?? ''), 'highest'))
  const usual = group.group_replication_group_name || row.own!
  const tags = [...highest.keys()].filter(origin => origin.startsWith(`${usual}:`))
  // With parallel apply, the highest number may be visible before a lower one.
  const applied = numbersOf(executed, 'complete')
  const hasCommitsOfSource = source !== undefined && highest.has(source)
  return { server: row.own!, source, isReceiving, hasCommitsOfSource, isSuspended, own: [usual, ...tags], applied, highest }
}

/** Whether `highest` includes all that readers have seen. A MariaDB replica tells that only by its own binary log. */
export function boundsReads(row: Row, isPrimary: boolean): boolean {
  return isPrimary || !isMariadb(row) || (isOn(row.log_bin) && isOn(row.relays))
}

/** The header that ends a statement without rows. */
interface Header {
  readonly stateChanges?: { readonly gtids: readonly string[]; readonly systemVariables: Row }
}

/** The position of the GTIDs in an answer of the primary in the life `incarnation`. `undefined`: it must be asked for. */
export function positionInAnswer(answer: unknown, incarnation: string): Position | undefined {
  // In a list of results, a later one may have written without a header.
  const changes = Array.isArray(answer) ? undefined : (answer as Header | undefined)?.stateChanges
  const gtids = changes?.systemVariables.last_gtid ?? changes?.gtids.join() ?? ''
  let position: Position | undefined
  for (const [origin, { highest }] of parseGtids(gtids)) {
    const entry = Position.at(timelineIn(origin, incarnation), highest)
    position = position?.join(entry) ?? entry
  }
  return position
}

/**
 * `gtid_binlog_state` names each origin, but runs ahead of the readers. `gtid_slave_pos` never does, but names only the
 * last transaction of each domain. A domain is applied in order, so all its lower numbers are visible, too.
 */
function ofMariadb(row: Row, around: Surroundings): Executed {
  const { isPrimary, source, isReceiving, isSuspended, ofPrimary } = around
  const server = row.own!.split('-')[1]!
  const isOwn = (origin: string) => origin.endsWith(`-${server}`)
  const logged = numbersOf(parseGtids(row.logged ?? ''), 'highest')
  const replicated = numbersOf(parseGtids(row.replicated ?? ''), 'highest')
  const applied = raised(new Map([...logged].filter(([origin]) => isPrimary || isOwn(origin))), replicated)
  for (const [last, number] of isPrimary ? [] : replicated) {
    const inLog = boundsReads(row, false) ? inDomainOf(last, logged) : []
    const inherited = originsNotInLog(last, number, inLog, ofPrimary).filter(origin => endsBeforeLog(origin, inLog, around))
    for (const known of [inLog, inherited]) {
      raised(applied, new Map(known.filter(([, end]) => end < number)))
    }
    raised(applied, new Map(originsOfOldHosts(last, logged, around)))
  }

  const own = new Set([row.own!, ...[...logged.keys()].filter(isOwn)])
  const unlogged = isPrimary && source === undefined ? [...replicated.keys()].filter(origin => !logged.has(origin)) : undefined
  const highest = raised(logged, applied)
  const hasCommitsOfSource = [...highest.keys()].some(origin => origin.endsWith(`-${source}`))
  const replication = { source, isReceiving, hasCommitsOfSource, isSuspended }
  return { server, ...replication, own: [...own], applied, highest, unlogged, hidesGaps: true }
}

/** An origin, and the number of its last transaction. */
type End = readonly [origin: string, number: bigint]

/**
 * What a migration leaves in the primary's `gtid_slave_pos`: the last transaction of an old host, in the domain of the replica's
 * last origin, `last`. Replication cannot deliver those rows, so the replica has them from its copy of the primary. The number
 * may be above or below the primary's own, which can begin at 1 again.
 *
 * An earlier primary of this cluster looks the same if its successor runs without `log_slave_updates`, and a replica may lack
 * its last commits. So an origin does not count if its server is listed, or if the replica has applied a part of it.
 */
function originsOfOldHosts(last: string, logged: Vector, { ofPrimary, servers }: Surroundings): End[] {
  if (servers === undefined || !ofPrimary?.unlogged?.length || !ofPrimary.own.includes(last)) return []

  const { unlogged, highest } = ofPrimary
  const isOfOldHost = (origin: string) => unlogged.includes(origin) && !servers.includes(origin.split('-')[1]!)
  return inDomainOf(last, highest).filter(([origin]) => isOfOldHost(origin) && !logged.has(origin))
}

/**
 * The primary's origins that may have ended before a replica's binary log began. The log of a replica that was seeded from a dump
 * starts empty, and a replica may log nothing at all, so only the primary can name these origins.
 *
 * They count only if the replica's last transaction, `number` of the origin `last`, is in the primary's history. That includes
 * a commit of the primary that is newer than its last poll, or a replica that keeps up with steady writes would never qualify.
 *
 * An origin does not count if the log has an entry that ends earlier, because the log would then name the origin unless the
 * replica had skipped it. Entries that the primary lacks, such as those from loading the dump, say nothing about that order.
 */
function originsNotInLog(last: string, number: bigint, inLog: readonly End[], primary: Surroundings['ofPrimary']): End[] {
  if (primary === undefined) return []
  const { own, highest } = primary
  if (!own.includes(last) && number > (highest.get(last) ?? 0n)) return []

  const shared = inLog.filter(([origin]) => highest.has(origin))
  return inDomainOf(last, highest).filter(([, end]) => shared.every(([, logged]) => end < logged))
}

/**
 * Whether an origin is known to have ended before the replica logged any of the primary's history. The log's last numbers cannot
 * tell, because a server may have been the primary both before and after that origin (`log-start.ts`).
 */
function endsBeforeLog([origin, end]: End, inLog: readonly End[], { ofPrimary, logStart }: Surroundings): boolean {
  const isShared = ([each]: End) => ofPrimary!.highest.has(each)
  if (!inLog.some(isShared)) return true

  const firsts = inDomainOf(origin, logStart ?? new Map()).filter(isShared)
  return firsts.length > 0 && firsts.every(([, first]) => end < first)
}

/** The origins that a MariaDB replica counts as lacking only because its log is not known to have begun after them. */
export function doubtfulOrigins(row: Row, around: Surroundings): End[] {
  const { isPrimary, ofPrimary } = around
  if (isPrimary || !isMariadb(row) || !boundsReads(row, false) || (ofPrimary?.highest.size ?? 0) < 2) return []

  const logged = numbersOf(parseGtids(row.logged ?? ''), 'highest')
  return [...parseGtids(row.replicated ?? '')].flatMap(([last, { highest: number }]) => {
    const inLog = inDomainOf(last, logged)
    const ofOldHosts = new Map(originsOfOldHosts(last, logged, around))
    const isDoubtful = (origin: End) =>
      origin[0] !== last && origin[1] < number && !ofOldHosts.has(origin[0]) && !endsBeforeLog(origin, inLog, around)
    return originsNotInLog(last, number, inLog, ofPrimary).filter(origin => !logged.has(origin[0]) && isDoubtful(origin))
  })
}

function inDomainOf(origin: string, numbers: Vector): End[] {
  const domain = origin.slice(0, origin.indexOf('-') + 1)
  return [...numbers].filter(([each]) => each.startsWith(domain))
}

function numbersOf(set: GtidSet, which: 'complete' | 'highest'): Map<string, bigint> {
  return new Map([...set].map(([origin, progress]) => [origin, progress[which]]))
}

function raised(numbers: Map<string, bigint>, by: Vector): Map<string, bigint> {
  for (const [origin, number] of by) if (number > (numbers.get(origin) ?? 0n)) numbers.set(origin, number)
  return numbers
}
