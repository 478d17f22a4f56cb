/**
 * Cases that look like violations and are not. Each exclusion is as narrow as possible, and has its reason. One more assumption
 * is in `requests.ts`: the network never loses a report of a lost write.
 */
import { isTokenless } from '../../src/core/token/history.js'
import type { OperationRecord, WrittenValue } from '../../src/testing/history/record.js'
import type { Violation } from '../../src/testing/history/report.js'
import type { Noted, Values } from './recorder.js'
import type { SilentLosses } from './silent-losses.js'
import type { Truth } from './truth.js'

/**
 * Some lost commits cannot be detected ({@link SilentLosses}). This treats them like writes without an answer, and removes them
 * from reads: a session that has seen such a write may miss it later. Nothing else in the operations changes.
 */
export function excludeSilentLosses(operations: readonly Noted[], losses: SilentLosses): readonly Noted[] {
  if (losses.size === 0) return operations
  return operations.map(noted => {
    const lostWrite = noted.writes?.some(([key, value]) => losses.has(key, value)) === true
    const lostRead = noted.reads?.some(([key, value]) => losses.has(key, value)) === true
    if (!lostWrite && !lostRead) return noted
    const kept = { ...noted }
    if (lostRead) kept.reads = noted.reads!.filter(([key, value]) => !losses.has(key, value))
    if (lostWrite) kept.status = 'unknown'
    return kept
  })
}

/**
 * Two servers take writes, and the router takes the wrong one for the primary. That server knows nothing of its rival's commits,
 * so `latest` cannot show them. The operator must stop an old primary; no router can make up for that. (`one-primary` and
 * `newest-primary` check whether the router could have known better.) Or one failover has lost a write, and a second one
 * brings it back later.
 *
 * This takes the claim `latest`, or commit wait, from a read only if the router's primary itself lacked every write that the read has missed.
 * The read must still keep its session's guarantee.
 */
export function excludeMisledReads(operations: readonly Noted[], truth: Truth): readonly Noted[] {
  const acknowledged = operations.filter(({ status, writes }) => status === 'ok' && writes !== undefined)
  const isMisled = ({ trusted = [], reads = [], start, achieved }: Noted) => {
    const seenAt = ({ end, seenAfterMs = 0 }: Noted) => end! + (achieved === 'commit-wait' ? seenAfterMs : 0)
    if (trusted.length === 0) return false
    const missed = acknowledged
      .flatMap(each => (seenAt(each) <= start ? each.writes! : []))
      .filter(([key, value]) => reads.some(([read, shown]) => read === key && !truth.includes(key, shown, value)))
      .filter(([key, value]) => truth.isKept(key, value))
    const isLacked = ([key, value]: WrittenValue) => trusted.some(values => !truth.includes(key, values.get(key) ?? null, value))
    return missed.length > 0 && missed.every(isLacked)
  }
  return operations.map(noted => {
    if (!isTokenless(noted.achieved ?? noted.asked) || !isMisled(noted)) return noted
    const own = isTokenless(noted.asked) ? 'read-your-writes' : noted.asked
    return { ...noted, asked: own, achieved: own }
  })
}

/**
 * The session missed a write after a report that it may be lost, but the write exists in the end. The checker accepts the report
 * only if the write is really lost. Between the report and the write's return, no node could show the write.
 *
 * This happens if two histories are written at the same time, after two promotions or with an old primary that goes on. A router
 * moves from the history without the write to the history with it.
 */
export function isToldMeanwhile({ rule, records }: Violation, operations: readonly Noted[], rivals: boolean): boolean {
  if (!rivals || (rule !== 'read-your-writes' && rule !== 'monotonic-reads')) return false
  const [read, earlier] = records as readonly OperationRecord[]
  if (read === undefined || earlier === undefined) return false
  return operations.some(
    ({ session, reportsLoss, start, end }) =>
      reportsLoss === true && session === read.session && start <= read.end! && end !== undefined && earlier.start <= end,
  )
}

/**
 * A transaction missed a lost write before the loss was reported. Reads in a transaction have no outcome, so they cannot report a
 * loss. The session's next read does that. The excluded cases are:
 *
 * - The write is lost in the end.
 * - The write is there in the end, and the session got a report (see {@link isToldMeanwhile}).
 */
export function isOfTransaction(
  { rule, records }: Violation,
  truth: Truth,
  operations: readonly Noted[],
  rivals: boolean,
): boolean {
  if (rule !== 'read-your-writes' && rule !== 'monotonic-reads') return false
  const [read, earlier] = records as readonly OperationRecord[]
  if (read?.path !== 'transaction' || earlier === undefined) return false
  if (seenIn(earlier).some(([key, value]) => !truth.isKept(key, value))) return true
  return (
    rivals &&
    operations.some(({ session, reportsLoss, end = 0 }) => reportsLoss && session === read.session && earlier.start <= end)
  )
}

/**
 * A user's other device has made the write, and the token store has failed or forgotten the user. So this request has no
 * position of the write, and reads what its router's primary has. No router can report the loss of a write that it does not
 * know of; the author's device gets that report. This excludes only a write that the primary lacked:
 *
 * - The write is lost in the end.
 * - Two servers take writes, and the router uses the other one: see {@link excludeMisledReads}.
 */
export function isUnknownToDevice({ rule, records, key }: Violation, truth: Truth, operations: readonly Noted[]): boolean {
  if (rule !== 'read-your-writes' && rule !== 'monotonic-reads') return false
  const [read, earlier] = (records as readonly OperationRecord[]).map(({ id }) => operations.find(each => each.id === id))
  if (read === undefined || earlier === undefined) return false
  return seenIn(earlier).some(each => each[0] === key && isUnknownTo(read, earlier, each, truth))
}

/** {@link isUnknownToDevice} for one value that `earlier` wrote or read. The rule `fence-true` asks this, too. */
export function isUnknownTo(read: Noted, earlier: Noted, [key, value]: readonly [string, string], truth: Truth): boolean {
  if (read.unaided !== true || earlier.device === read.device) return false
  const lacks = (values: Values) => !truth.includes(key, values.get(key) ?? null, value)
  return !truth.isKept(key, value) || read.trusted?.some(lacks) === true
}

/**
 * The author's own cache shows a value, or a missing row, from an answer that never reached the author. The history has no reads
 * of a lost answer. But the cache has them, and may show them later. (For known users, `judgeOwnCaches` checks the caches against
 * all reads, including these.)
 */
export function isUnheard({ rule, records, key }: Violation, operations: readonly Noted[]): boolean {
  const [read] = records as readonly OperationRecord[]
  if (rule !== 'own-cache-isolated' || read?.reads === undefined) return false
  const shown = read.reads.find(each => each[0] === key)?.[1]
  return operations.some(
    ({ session, start, unheard = [] }) =>
      session === read.session && start <= read.end! && unheard.some(each => each[0] === key && each[1] === shown),
  )
}

/**
 * Two requests of one user write the same key at the same time. Both commits finish before either position is asked for, so both
 * writes get the same position. Then the session cache of the first writer cannot know that the other write is later.
 *
 * This excludes only reads from the session cache, and only if the two writes overlap in time.
 */
export function isOfOneMoment({ rule, records }: Violation, operations: readonly Noted[]): boolean {
  const [read, missed] = records as readonly OperationRecord[]
  if (rule !== 'read-your-writes' || read?.path !== 'sessionCache' || missed?.end === undefined) return false
  const author = operations.find(({ id }) => id === missed.id)!
  return (read.reads ?? []).some(([key, value]) => {
    const shown = operations.find(({ writes = [] }) => writes.some(write => write[0] === key && write[1] === value))
    if (shown === undefined || missed.writes?.some(write => write[0] === key) !== true) return false
    const isOfUser = shown.user === undefined ? shown.device === author.device : shown.user === author.user
    return isOfUser && shown.start < missed.end! && missed.start < shown.end!
  })
}

/**
 * A crash has lost asynchronous commits, and the log fills their positions again. A session with a lost position then seems to
 * have the new writes already, and so does a value that it has cached. A replica is safe: it must reach that position first.
 *
 * This excludes only reads from the session cache, and only a write at a position that is used for the second time.
 */
export function isBehindLostPosition({ rule, records, key }: Violation, losses: SilentLosses): boolean {
  const [read, earlier] = records as readonly OperationRecord[]
  if ((rule !== 'read-your-writes' && rule !== 'monotonic-reads') || read?.path !== 'sessionCache' || !earlier) return false
  return seenIn(earlier).some(each => each[0] === key && losses.isRefill(...each))
}

/**
 * The later write itself is lost. The rules `writes-follow-reads` and `monotonic-writes` compare a write with the history in
 * which it took effect. If two histories are written at the same time, the later write may take effect in the discarded one. It
 * then lacks a write that survives in the other history. The rules for lost writes judge that case.
 *
 * Without rival histories this cannot happen: all surviving writes are in one line.
 */
export function isOfLostWrite({ rule, records }: Violation, truth: Truth, rivals: boolean): boolean {
  if (!rivals || (rule !== 'writes-follow-reads' && rule !== 'monotonic-writes')) return false
  // `records` begins with the later write; or with a read that shows it, followed by the write.
  const [first, second] = records as readonly OperationRecord[]
  const later = records.length > 2 ? second : first
  return later?.writes?.some(([key, value]) => !truth.isKept(key, value)) === true
}

/**
 * A later invalidation dropped the write's position, because the write seemed to be lost. Otherwise no value could ever include
 * that position again, and the key could never be cached.
 *
 * A write seems lost if the primary's history lacks it. It may come back later, if a server with the other of two histories is
 * promoted. Values that were read in the meantime lack the write, and are in the cache.
 *
 * This excludes a write only if the router that set a later tombstone could not find it. `tombstones` has the values that the
 * router's primary showed at each of these times.
 */
export function isLetGo([key, value]: WrittenValue, tombstones: readonly Values[], truth: Truth): boolean {
  return tombstones.some(shown => !truth.includes(key, shown.get(key) ?? null, value))
}

/**
 * A replica that applies commits out of order shows a later one without an earlier one. No fence promises an order to a reader
 * who has written neither. Only a violation that a third operation's read proves is excluded.
 */
export function isOutOfOrder({ rule, records }: Violation, hasGaps: boolean): boolean {
  return hasGaps && (rule === 'writes-follow-reads' || rule === 'monotonic-writes') && records.length > 2
}

/**
 * A replica had the write, and another primary's commit has overwritten it there (`mixes.ts`). A read shows that before any poll
 * can. This excludes only that commit's value, only while a replica holds the mix, and never a read on the primary.
 */
export function isMixedOnServer({ rule, records, key }: Violation, truth: Truth, operations: readonly Noted[]): boolean {
  if (rule !== 'atomic-visibility' && rule !== 'read-your-writes' && rule !== 'monotonic-reads') return false
  const [read, earlier] = (records as readonly OperationRecord[]).map(({ id }) => operations.find(each => each.id === id))
  if (read?.mixes === undefined || read.path === 'primary' || earlier === undefined) return false
  const shown = read.reads?.find(each => each[0] === key)?.[1] ?? null
  const missed = seenIn(earlier).filter(each => each[0] === key)
  return read.mixes.some(
    ({ key: mixed, held, arriving }) =>
      mixed === key && truth.includes(key, shown, arriving) && missed.some(([, value]) => truth.includes(key, held, value)),
  )
}

function seenIn({ reads = [], writes = [] }: Pick<OperationRecord, 'reads' | 'writes'>): readonly (readonly [string, string])[] {
  return [...writes, ...reads].flatMap(([key, value]) => (value === null ? [] : [[key, value] as const]))
}

/**
 * The write in doubt is in another history. Two histories were written at the same time. The router could not reach the newer
 * one, so it went on in the older one, which lacks the write. In the end the write survives. The excluded cases are:
 *
 * - A read reported that the write may be lost, so the device knows.
 * - The read is in a transaction, which cannot report a loss. The transaction also wrote, and its own writes are lost with the
 * older   history. (The rule `newest-primary` checks whether the router could have known better.)
 * - The cluster's right primary lacked the write, and a later promotion brings it back. No server that the router may use had
 *   it. And it was never acknowledged, so there is no loss to report.
 * - The router had taken a stray for the primary. The device gets the report when the router returns to the right primary.
 */
export function isInDoubtElsewhere(
  read: Noted,
  doubted: Noted,
  operations: readonly Noted[],
  truth: Truth,
  rivals: boolean,
): boolean {
  if (!rivals) return false
  const lacks = (values: Values) => doubted.writes!.some(([key, value]) => !truth.includes(key, values.get(key) ?? null, value))
  if (read.astray || read.onRightPrimary?.some(lacks) === true) return true
  if (read.path === 'transaction' && read.writes?.some(([key, value]) => !truth.isKept(key, value)) === true) return true
  return operations.some(each => each.reportsLoss === true && comesBetween(each, doubted, read))
}

/**
 * Whether the device ran this operation after the doubt and not after the read, and got the answer. It may be the read itself.
 */
export function comesBetween({ device, start, end }: Noted, doubted: Noted, read: Noted): boolean {
  return device === doubted.device && start >= doubted.end! && start <= read.start && end !== undefined
}

/**
 * The commit was not finished when its connection broke. No question to the primary, and no position, can reveal a write that
 * does not exist yet. The rule applies only if the write was visible before the client got its error.
 */
export function isUnderWay({ key, value }: { readonly key: string; readonly value: string }, by: Noted, truth: Truth): boolean {
  return !(truth.shownAt(key, value) <= by.end!)
}
