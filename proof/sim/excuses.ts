/**
 * Every case in which the simulator accepts a broken rule, or spares the routers a situation. Most are real wrong reads, which the
 * manual states as limits. A run prints how often each excuse was used. CONTRIBUTING.md says when one may be added.
 */
import type { OperationRecord } from '../../src/testing/history/record.ts'
import type { Violation } from '../../src/testing/history/report.ts'
import type { Assumption } from './fault-model.ts'
import { type Noted, type Write, writesOf } from './recorder.ts'
import type { Tally } from './seed-report.ts'
import type { SilentLosses } from './silent-losses.ts'
import type { Truth } from './truth.ts'

/** Each excuse, with the assumption that a world must have broken to use it. A `limit` holds inside the model, too. */
export const EXCUSES = Object.freeze({
  /** The one rule for rival timelines: see {@link mayMiss}. */
  'rival-timeline': 'one-timeline',
  /** No router starts while two timelines have one number. It would see only the second one. */
  'no-start-between-timelines': 'one-timeline',
  /** Another commit has got the LSN or GTID of a lost one. No position reveals that loss. */
  'silent-loss': 'durability',
  /** A value in the session cache has a lost LSN, and so seems to include the new writes up to it. */
  'cached-under-lost-lsn': 'durability',
  /** A replica with the first commit of a reused GTID is rebuilt at once, unless every router has seen it with that commit. */
  'rebuilt-for-reused-gtid': 'durability',
  /** No router starts while replicas have GTIDs that the primary has lost. */
  'no-start-after-lost-gtids': 'durability',
  /** A replica shows a later commit without an earlier one, to a reader who has written neither. */
  'applied-out-of-order': 'commit-order',
  /** The primary's GTID set has a gap for good. No fence behind the gap opens. */
  'gap-on-primary': 'commit-order',
  /** A region was ahead of a promoted standby. It keeps lost rows and skips new ones, and reads may report that at any time. */
  'region-ahead': 'standbys-first',
  /** A region has skipped a write, and a second failover has ended the doubt about its timeline (`region-rows.ts`). */
  'skipped-unseen': 'standbys-first',
  /** A transaction that writes has no outcome. It misses a lost write, and only the session's next read reports the loss. */
  'lost-in-transaction': 'limit',
  /** A failover loses a write before the user's other device has got its position. Only the author's device is told. */
  'lost-before-device-knew': 'limit',
  /** The writer reached neither the token store nor the primary after its commit, and logged that. Other devices may miss it. */
  'store-and-primary-lost': 'limit',
  /** The token store forgets a key, and then a delayed, older position of that key arrives. */
  'older-position-returned': 'limit',
  /** Without a primary, a read misses another device's write that the token store lacks. Its outcome says `eventual`. */
  'floor-dropped': 'limit',
  /** A monotonic read in another region goes back behind a lost value, which came from a region that still has it. */
  'lost-after-read-abroad': 'limit',
  /** The network drops no response that reports a loss, since a loss is reported once. */
  'report-delivered': 'limit',
  /** The COMMIT was not visible when its caller got the error. No position includes a commit that is still running. */
  'commit-under-way': 'limit',
  /** Concurrent writes of one user to one key get the same position. The session cache may keep the earlier value. */
  'cached-at-same-position': 'limit',
  /** A replica with GTIDs lays the new primary's commits over lost rows (`mixes.ts`). A read shows that before any poll can. */
  'mixed-rows': 'limit',
  /** No wrong read: the session cache has a value from a lost response, which the recorded history lacks. */
  'cached-from-lost-response': 'limit',
} as const satisfies Record<string, Assumption | 'limit'>)

export type Excuse = keyof typeof EXCUSES

/** Grants an excuse if the world may use it, and counts that. Call it last, when all else speaks for the excuse. */
export type Grant = (name: Excuse) => boolean

/** `broken` gives the assumptions that the world has broken so far. */
export function grantOf(tally: Tally, broken: () => readonly Assumption[]): Grant {
  return name => {
    const needs = EXCUSES[name]
    if (needs !== 'limit' && !broken().includes(needs)) return false
    tally.add(`excuse ${name}`)
    return true
  }
}

/** What the judges know of a world that has ended. */
export interface Facts {
  readonly operations: readonly Noted[]
  readonly truth: Truth
  readonly excuse: Grant
}

/**
 * Whether a read may miss a write that a rule owes it. With rival timelines, one rule decides: **a read shows each owed write that
 * its process's primary had then, and a token's holder is told of the rest.** After that report, the write is no longer owed.
 *
 * `held`: what the reader's token has of the write. Of an in-doubt commit it has no position, so no report is due.
 */
export function mayMiss(read: Noted, write: Write, held: 'position' | 'doubt' | 'nothing', facts: Facts): boolean {
  const { truth, excuse } = facts
  const { by, key, value } = write
  const isInTransaction = read.path === 'transaction'
  const isUnknown = (read.unaided === true || by.unstored === true) && by.device !== read.device
  if (isUnknown && held === 'position' && by.unmarked) return excuse('store-and-primary-lost')
  if (isUnknown && held === 'position' && by.unstored && read.lacksFloor) return excuse('floor-dropped')
  if (!truth.isKept(key, value))
    return (isInTransaction && excuse('lost-in-transaction')) || (isUnknown && excuse('lost-before-device-knew'))
  const mustBeReported = held === 'position' && !isInTransaction && !isUnknown
  const isLacked = !mustBeReported && truth.lacked(read.primaries, key, value)
  return (isLacked || (held !== 'nothing' && hasLossReport(read, by, facts))) && excuse('rival-timeline')
}

function hasLossReport(read: Noted, by: Noted, { operations }: Facts): boolean {
  return operations.some(
    ({ session, reportsLoss, start, end }) =>
      reportsLoss === true && session === read.session && start <= (read.end ?? read.start) && by.start <= end!,
  )
}

/** Whether a violation that the checker has found is excused. */
export function isExcused({ rule, records, key = '' }: Violation, facts: Facts, losses: SilentLosses): boolean {
  const { operations, truth, excuse } = facts
  const about = (records as readonly OperationRecord[]).flatMap(({ id }) => operations.find(each => each.id === id) ?? [])
  const [read, by] = [about[0], about.at(-1)]
  if (read === undefined || by === undefined) return false
  if (rule === 'own-cache-isolated') return isUnheard(read, key, facts) && excuse('cached-from-lost-response')
  const isOfRead = rule === 'monotonic-reads' || rule === 'writes-follow-reads'
  const value = isOfRead ? shownBy(by, key) : by.writes?.find(each => each[0] === key)?.[1]
  if (value == null) return false
  const missed = { by, key, value }
  switch (rule) {
    case 'monotonic-writes':
    case 'writes-follow-reads':
      // With three records, a read of somebody else shows the later write without the earlier one.
      if (truth.lacked(about.at(-2)!.primaries, key, value) && excuse('rival-timeline')) return true
      return about.length > 2 && excuse('applied-out-of-order')
    case 'atomic-visibility':
      return isMixed(read, missed, facts)
    case 'latest':
      return withOthers(missed, read, facts).every(write => mayMiss(read, write, 'nothing', facts))
    case 'read-your-writes':
    case 'monotonic-reads':
      if (isMixed(read, missed, facts) || isOfSessionCache(read, missed, facts, losses)) return true
      return withOthers(missed, read, facts)
        .filter(write => write.by.session === read.session)
        .every(write => mayMiss(read, write, 'position', facts))
    default:
      return false
  }
}

/** The checker names only the newest write that a read has missed. Each surviving one needs an excuse of its own. */
function withOthers(named: Write, read: Noted, { operations, truth }: Facts): readonly Write[] {
  const shown = shownBy(read, named.key)
  const isDue = ({ status, end, seenAfterMs = 0 }: Noted) =>
    status === 'ok' && end! + (read.achieved === 'commit-wait' ? seenAfterMs : 0) <= read.start
  const isMissed = ({ key, value }: Write) =>
    key === named.key && value !== named.value && truth.isKept(key, value) && !truth.includes(key, shown, value)
  return [named, ...writesOf(operations.filter(isDue)).filter(isMissed)]
}

function isOfSessionCache(read: Noted, { by, key, value }: Write, { operations, excuse }: Facts, losses: SilentLosses): boolean {
  if (read.path !== 'sessionCache') return false
  if (losses.isRefill(key, value) && excuse('cached-under-lost-lsn')) return true
  const other = writesOf(operations).find(write => write.key === key && write.value === shownBy(read, key))?.by
  if (other === undefined || by.writes === undefined) return false
  const isOfUser = other.user === undefined ? other.device === by.device : other.user === by.user
  return isOfUser && other.start < by.end! && by.start < other.end! && excuse('cached-at-same-position')
}

/** Only the overwriting commit's value is excused, only while a replica holds the mix, and never a read on the primary. */
function isMixed(read: Noted, { key, value }: Write, { truth, excuse }: Facts): boolean {
  const isOverwritten = read.mixes?.some(
    mix => mix.key === key && truth.includes(key, shownBy(read, key), mix.arriving) && truth.includes(key, mix.held, value),
  )
  return isOverwritten === true && read.path !== 'primary' && excuse('mixed-rows')
}

function isUnheard(read: Noted, key: string, { operations }: Facts): boolean {
  return operations.some(
    ({ session, start, unheard = [] }) =>
      session === read.session && start <= read.end! && unheard.some(each => each[0] === key && each[1] === shownBy(read, key)),
  )
}

function shownBy({ reads }: Noted, key: string): string | null {
  return reads?.find(each => each[0] === key)?.[1] ?? null
}

/** Treats silently lost commits like writes without an answer, and removes them from reads: a session may miss them later. */
export function withoutSilentLosses(operations: readonly Noted[], losses: SilentLosses, excuse: Grant): readonly Noted[] {
  if (losses.size === 0) return operations
  return operations.map(noted => {
    const lostWrite = noted.status === 'ok' && noted.writes?.some(([key, value]) => losses.has(key, value)) === true
    const lostRead = noted.reads?.some(([key, value]) => losses.has(key, value)) === true
    if (!(lostWrite || lostRead) || !excuse('silent-loss')) return noted
    const kept = { ...noted }
    if (lostRead) kept.reads = noted.reads!.filter(([key, value]) => !losses.has(key, value))
    if (lostWrite) kept.status = 'unknown'
    return kept
  })
}
