/**
 * The simulator's own rules. The checker cannot judge them, since clients cannot see the necessary facts. So they use the state
 * of the simulated servers. Their names and texts are printed like those of the checker's rules.
 */
import { type Facts, mayMiss } from './excuses.ts'
import { type Noted, type Write, writesOf } from './recorder.ts'
import type { Violation } from './seed-report.ts'
import type { Truth } from './truth.ts'

export const OWN_RULES = Object.freeze({
  'known-user-without-token': 'A known user without a token sees the writes from their other devices',
  'doubt-settled': 'After a COMMIT without an answer, later reads of the device show the write if it was committed',
  'quorums-meet': 'A quorum read shows every write that a quorum has acknowledged before, of any client',
  'newest-primary':
    'A router that sees a new primary with a standby, or gets a token from its history, does not write to an older primary, unless the new one does not answer',
  'one-primary':
    'A router changes its primary only if the old one is silent, has restarted or has become a standby, or if a standby follows the new one; and never to a stray',
  'idle-asks-first': 'After an idle time, a router asks all servers before it writes',
  'pins-hold': 'A pin ends only when every replica has applied the writes of the session',
  'fills-stay-behind': 'A value that was read before an invalidation does not enter the shared cache after it',
  'forged-tokens-refused': 'A router refuses a token that was altered, cut, or issued to another user',
  'fences-open': 'After all replicas have caught up, a replica can serve every session',
  'fence-true': 'A node that serves a fenced read has applied all writes of the session',
  'lost-stays-lost': 'A replica that has a lost write serves no session that has written after the loss',
  'own-cache-of-its-author': "An author's cache shows only values that this author has written or read",
  'one-database': 'With commit wait, a session never reads an older value than it has read before',
  'request-in-order': 'With sessions, a request never reads an older value than it has read before, while there is a primary',
  'errors-wait': 'A read with commit wait shows the rows that an earlier error or rollback has told of',
  'shared-write-seen': 'A named user, and a session that includes a named object, sees every write that was shared before',
  'no-loss-of-others': 'A session that has only included objects is never told of a lost write',
  'everything-ends': 'Every request gets an answer, whatever fails, and a closed router leaves nothing behind',
})

export type OwnRule = keyof typeof OWN_RULES

/** Collects violations, but only a few of each rule. */
export class Violations {
  readonly #found: Violation[] = []
  readonly #perRule = new Map<string, number>()

  add(rule: string, words: string, operations: readonly number[] = []): void {
    const before = this.#perRule.get(rule) ?? 0
    this.#perRule.set(rule, before + 1)
    if (before < MAX_PER_RULE) this.#found.push({ rule, words, operations })
  }

  get all(): readonly Violation[] {
    return this.#found
  }
}

const MAX_PER_RULE = 3

/** Judges the operations of all clients together. `quorums`: a quorum of nodes has every acknowledged write. */
export function checkOperations(facts: Facts, quorums: boolean, violations: Violations): void {
  const { operations, truth, excuse } = facts
  const reads = operations.filter(({ status, reads }) => status === 'ok' && reads !== undefined)
  const kept = writesOf(operations).filter(({ key, value }) => truth.isKept(key, value))
  const acknowledged = kept.filter(({ by }) => by.status === 'ok' && by.end !== undefined)
  const doubted = kept.filter(({ by }) => by.doubted === true && by.end !== undefined)
  const isUnderWay = ({ by, key, value }: Write) => truth.shownAt(key, value) > by.doubtedAt! && excuse('commit-under-way')
  for (const { id, session, overlooked } of operations) {
    if (!overlooked) continue
    const words = `${OWN_RULES['newest-primary']}; but an old primary acknowledged operation ${id} of ${session}`
    violations.add('newest-primary', words, [id])
  }
  for (const read of reads) {
    const expect = (rule: OwnRule, writes: readonly Write[], isOwed: (write: Write) => boolean) => {
      const isExcused = (write: Write) =>
        write.by.doubted ? isUnderWay(write) || mayMiss(read, write, 'doubt', facts) : mayMiss(read, write, 'nothing', facts)
      const isMissed = (write: Write) => write.by.end! <= read.start && isOwed(write) && !shows(read, write, truth)
      const missing = writes.find(write => isMissed(write) && !isExcused(write))
      if (missing !== undefined) violations.add(rule, wordsOf(rule, read, missing), [read.id, missing.by.id])
    }
    if (read.unpinnedBehind !== undefined && read.unpinnedBehind.length > 0) {
      const words = `${OWN_RULES['pins-hold']}; but the pin had ended for operation ${read.id} while ${read.unpinnedBehind.join()} lacked a write`
      violations.add('pins-hold', words, [read.id])
    }
    if (quorums && read.path === 'quorum(majority)')
      expect('quorums-meet', acknowledged, ({ by }) => by.error === undefined && !by.outside)
    if (read.achieved === 'eventual') continue
    if (read.tokenless) expect('known-user-without-token', acknowledged, ({ by }) => by.user === read.user)
    // Only the device that got the error knows of the doubt. A store cannot keep it, since the write has no known position.
    expect('doubt-settled', doubted, ({ by }) => by.device === read.device)
  }
}

/** Checks the values that caches of known users have shown. */
export function checkOwnCaches(operations: readonly Noted[], violations: Violations): void {
  const known = new Map<string, number>()
  const name = (user: string, key: string, value: string | null) => `${user} ${key} ${value}`
  for (const { user, start, reads = [], unheard = [], writes = [], fromOwnCache } of operations) {
    if (user === undefined || fromOwnCache) continue
    for (const [key, value] of [...reads, ...unheard, ...writes]) {
      const sight = name(user, key, value)
      known.set(sight, Math.min(start, known.get(sight) ?? Number.POSITIVE_INFINITY))
    }
  }
  for (const { id, user, end = Number.POSITIVE_INFINITY, reads = [], fromOwnCache } of operations) {
    if (user === undefined || !fromOwnCache) continue
    const foreign = reads.find(([key, value]) => !((known.get(name(user, key, value)) ?? Number.POSITIVE_INFINITY) <= end))
    if (foreign === undefined) continue
    const words = `${OWN_RULES['own-cache-of-its-author']}; but operation ${id} of ${user} shows ${foreign.join(' = ')}`
    violations.add('own-cache-of-its-author', words, [id])
  }
}

/**
 * Checks that servers had all writes of a session when they served its fenced reads: for all keys, not only for the ones that
 * were read.
 */
export function checkServers(facts: Facts, violations: Violations): void {
  const { operations, truth } = facts
  const kept = new Map<string, Write[]>()
  for (const write of writesOf(operations)) {
    const { by, key, value } = write
    if (by.status !== 'ok' || !truth.isKept(key, value)) continue
    const writes = kept.get(by.session) ?? []
    writes.push(write)
    kept.set(by.session, writes)
  }
  for (const read of operations) {
    const { id, session, start, served, achieved } = read
    if (served === undefined || achieved === 'eventual') continue
    const lacks = (write: Write) => {
      const { by, key, value } = write
      if (by.end! > start || truth.includes(key, served.get(key) ?? null, value)) return false
      return !mayMiss(read, write, 'position', facts)
    }
    const missing = kept.get(session)?.find(lacks)
    if (missing === undefined) continue
    const words = `${OWN_RULES['fence-true']}; but the node that served operation ${id} lacked ${missing.value}, which operation ${missing.by.id} had written`
    violations.add('fence-true', words, [id, missing.by.id])
  }
}

/**
 * Checks that no replica shows a lost write to a session that has written after the loss.
 *
 * A write is lost when the last primary that has it ends. A later commit that survives does not prove that this time has come:
 * replicas apply domains independently, so a failover can keep that commit and lose the earlier one.
 */
export function checkDiverged({ operations, truth, excuse }: Facts, violations: Violations): void {
  const lostAt = (key: string, value: string) =>
    truth.terms.findLast(({ values }) => truth.includes(key, values.get(key) ?? null, value))?.endedAt ??
    truth.shownAt(key, value)
  const kept = writesOf(operations).filter(({ by, key, value }) => by.status === 'ok' && truth.isKept(key, value))
  for (const { id, session, start, served, achieved, reads = [], primaries = [] } of operations) {
    const lost = reads.find(([key, value]) => value !== null && !truth.isKept(key, value))
    if (lost === undefined || served === undefined || achieved === 'eventual') continue
    const since = lostAt(lost[0], lost[1]!)
    const isLater = ({ by, key, value }: Write) => by.session === session && by.end! <= start && truth.shownAt(key, value) > since
    const later = kept.find(isLater)
    if (later === undefined) continue
    if (primaries.some(each => !truth.lacked([each], lost[0], lost[1]!)) && excuse('rival-timeline')) continue
    const words = `${OWN_RULES['lost-stays-lost']}; but operation ${id} shows ${lost[1]}, after operation ${later.by.id} had written`
    violations.add('lost-stays-lost', words, [id, later.by.id])
  }
}

function shows(read: Noted, { key, value }: Write, truth: Truth): boolean {
  const shown = read.reads!.find(([each]) => each === key)
  return shown === undefined || truth.includes(key, shown[1], value)
}

function wordsOf(rule: OwnRule, read: Noted, { by, key, value }: Write): string {
  const shown = read.reads!.find(([each]) => each === key)?.[1] ?? null
  return `${OWN_RULES[rule]}; but operation ${read.id} of ${read.session} shows ${key} = ${shown}, without ${value}, which operation ${by.id} of ${by.session} had written until ${by.end}`
}
