/**
 * In-sync replicas: writes wait only for them, and only they may serve by a recent position (`commit-wait.ts`).
 *
 * **The danger.** A writer cannot simply skip a replica that it finds dead or slow, because a reader elsewhere may still use
 * it. So the writer notifies the readers first, through the primary. In an *exchange*, a process publishes its own entry
 * there, and then reads the entries of all other processes.
 *
 * 1. **Each busy process publishes an entry** (`entry.ts`): its bound, and the replicas that its writes wait for.
 * 2. **A reader admits a replica** (`read-lease.ts`) if an exchange that was sent at most `LEASE_MS` ago found it in every entry.
 *    Only positions that are queried at least `GRACE_MS` after the admission count. The smallest bound applies.
 * 3. **A writer waits** (`wait-list.ts`) for every replica that its entry has named within `LEASE_MS`. It needs a proof that the
 *    entry still stands: any response on the entry's connection, to a query that was sent at most `GRACE_MS` before the commit.
 *
 * **An entry can end unnoticed,** together with its connection. So a write needs the proof even if it skips nothing, since a
 * new reader may have one more replica. Thanks to `GRACE_MS`, the readers' position queries usually serve as the proof.
 *
 * **Why that is enough.** If a write has skipped a replica, an entry without it stood for a whole lease, up to the proof. In
 * that time each reader has seen the entry, or its lease has ended. A later admission comes after the proof, so each
 * position that counts for it was queried after the commit.
 *
 * **A new entry has not stood for a lease.** Until it has, its writer also waits for all servers in its own list, and for those
 * that the other entries read from, with their bounds. Each process publishes its entry before it reads the others, so of two
 * new processes at least one sees the other. A process that cannot publish an entry stays in this state.
 *
 * **In another region a process publishes no entry.** The argument needs only the entries of processes that hold writes or
 * admit replicas. In another region a process does neither: its reads have a token's fence, and it writes only rows of
 * positions, which no such read looks for.
 *
 * **Some readers have no entry,** so a writer cannot know their replicas. It then holds each write for the bound, after which
 * every position that counts was queried after the commit (`minimumHoldFor`).
 *
 * - A reader whose entry has just ended with its connection keeps its positions for one more bound, and at most for its lease.
 *   Its next position query ends that lease, and its next exchange finds the new entry. So only a young entry needs the hold, and
 *   only until it is one bound old: that reader's entry had ended, and its last position was queried, before the first exchange.
 * - A reader behind a pooler never has an entry, but obeys those of others. If the writer has none either, nothing tells them
 *   that their replicas differ. So a writer without an entry always needs the hold.
 * - A dry run, or a writer that lists no replica, needs it like any other, because the readers are other processes.
 *
 * **Known limits.** A reader without an entry can miss a write if its bound is greater than the writer's. Behind a pooler it
 * also takes up to a lease to find a new entry, and can miss that writer's commits meanwhile if it has another replica.
 */

import { inBackground } from '../../core/context/in-background.ts'
import type { EntriesAnswer, EntryBoard } from '../../core/engine/entry-board.ts'
import type { Node } from '../../core/node/node.ts'
import type { Timer } from '../../core/time/clock.ts'
import { isWithin, LONG_AGO, type Moment, momentOf, sleepUntil } from '../../core/time/moment.ts'
import { CLOCK_MARGIN, type Entry, EXPIRY_MS, entryOf, GRACE_MS, LEASE_MS, type OtherEntry, textOf, whoSkips } from './entry.ts'
import { ReadLease } from './read-lease.ts'
import { ReplicaChoice } from './replica-choice.ts'
import type { HealthContext } from './replica-health.ts'
import { type RequiredWait, WaitList } from './wait-list.ts'

const EXCHANGE_EVERY_MS = LEASE_MS / 2

export interface InSyncContext extends HealthContext {
  readonly board: Required<EntryBoard<Node>>
  readonly pollTimeoutMs: number
  /** May change at any time. */
  readonly readsFromReplicas: boolean
}

/** An unbroken series of exchanges with one incarnation of the primary, on one connection. */
interface EntryPeriod {
  readonly primary: Node
  readonly incarnation: string
  /** The connection that holds the entry. `undefined`: none can, as behind a pooler. */
  readonly connection: object | undefined
  /** When the response to its first exchange arrived. */
  readonly beganAt: number
  /** When the latest query that proves the entry was sent. Without an entry, when the last exchange was sent. */
  proved: Moment
}

export class InSync {
  readonly boundMs: number
  readonly choice: ReplicaChoice
  readonly lease = new ReadLease()
  /** The entries of the other processes, as of the last exchange. */
  others: readonly OtherEntry[] = []
  /** Set while exchanges fail. `isLasting`: for longer than a lease, while the primary was usable. */
  failure: { readonly cause: unknown; readonly since: number; readonly isLasting: boolean } | undefined
  /** Whether the engine itself logs why the entry {@link isHidden}. */
  isExplained = false
  /** Called after each exchange. */
  onExchanged: () => void = () => {}
  readonly #context: InSyncContext
  readonly #waitList: WaitList
  #period: EntryPeriod | undefined
  #exchanging: Promise<void> | undefined
  /** Whether another exchange must follow the one in flight, if any. */
  #isOutdated = false
  #isResting = true
  #timer: Timer | undefined

  constructor(boundMs: number, context: InSyncContext) {
    this.boundMs = boundMs
    this.#context = context
    this.#waitList = new WaitList(boundMs)
    this.choice = new ReplicaChoice(boundMs, context)
    context.cluster.onChange(node => this.#onNodeChanged(node))
  }

  get readsFromReplicas(): boolean {
    return this.#context.readsFromReplicas
  }

  /** Whether the last exchange has succeeded, but could not publish an entry. */
  get isHidden(): boolean {
    return this.#period !== undefined && this.#period.connection === undefined
  }

  /** Whether the last exchange still counts. */
  get hasPeriod(): boolean {
    return this.#period !== undefined
  }

  /** What a write must wait for, if {@link isProven}. */
  get requiredWait(): RequiredWait {
    return this.#waitList.joined
  }

  /**
   * Whether {@link requiredWait} is enough for a commit whose response arrived at this moment. If not, a position query may
   * prove that the entry stands.
   */
  isProven(commit: Moment): boolean {
    const period = this.#period
    // A full server may refuse the entry's connection for a long time. The process then continues without an entry.
    if (period === undefined) return this.failure?.isLasting === true
    return isWithin(period.connection === undefined ? LEASE_MS : GRACE_MS, period.proved, commit)
  }

  /** Without a proof, the entry may be gone, and each reader may use its own bound again. */
  boundFor(commit: Moment): number {
    const otherBounds = this.isProven(commit) ? [] : this.others.map(({ boundMs }) => boundMs)
    return Math.max(this.requiredWait.boundMs, ...otherBounds)
  }

  /** How long a commit is held even if every known replica has it, for the sake of readers without an entry. Milliseconds. */
  minimumHoldFor(commit: Moment): number {
    const period = this.#period
    const boundMs = this.boundFor(commit)
    if (period?.connection === undefined) return boundMs * (1 + CLOCK_MARGIN)

    const youngMs = Math.min(boundMs, LEASE_MS) * (1 + CLOCK_MARGIN)
    const ageMs = Math.max(0, commit.at - period.beganAt)
    return Math.max(0, youngMs - ageMs)
  }

  /** Call it when the primary has answered a position query that was `sent` on this connection. */
  onPositionResponse(connection: object | undefined, sent: Moment): void {
    const period = this.#period
    if (period?.connection === undefined) return

    if (this.#continues(period, connection)) {
      this.#prove(period, sent)
    } else {
      this.#endPeriod()
      void this.exchange()
    }
  }

  /** Begins the regular exchanges. Settles after the first exchange. Never rejects. */
  start(): Promise<void> {
    this.#isResting = false
    return this.exchange()
  }

  /** Settles when positions count for the replicas that are admitted now. */
  async admitted(): Promise<void> {
    const { clock } = this.#context
    await sleepUntil(clock, this.lease.at(momentOf(clock))?.from ?? clock.now())
  }

  /** Publishes the entry and reads the others, or joins the exchange in flight. Never rejects. */
  exchange(): Promise<void> {
    this.#exchanging ??= inBackground(() => this.#exchange()).finally(() => {
      this.#exchanging = undefined
      if (this.#isOutdated) void this.exchange()
    })
    return this.#exchanging
  }

  /**
   * Withdraws the entry until the next {@link start}. An idle process does not update its entry, which would keep each
   * restarted replica out of sync.
   */
  rest(): void {
    if (this.#isResting) return
    this.#isResting = true
    this.#isOutdated = true
    void this.exchange()
  }

  /** Call it when the database closes its connections, which ends the entry too. */
  close(): void {
    this.#isResting = true
    this.#timer?.cancel()
    this.#endPeriod()
  }

  #onNodeChanged(node: Node): void {
    const { primary, writable } = this.#context.cluster
    const period = this.#period

    const isPrimaryReplaced = period !== undefined && (period.primary !== primary || period.incarnation !== primary.incarnation)
    if (isPrimaryReplaced) this.#endPeriod()
    if (!writable) this.failure = undefined

    const isReplicaChanged = this.choice.update(node)
    if (isReplicaChanged || isPrimaryReplaced) this.#isOutdated = true

    // After a failed exchange, the timer retries.
    const needsFirstExchange = period === undefined && this.failure === undefined
    if (!this.#isResting && writable && (this.#isOutdated || needsFirstExchange)) void this.exchange()
  }

  async #exchange(): Promise<void> {
    const { board, cluster, pollTimeoutMs } = this.#context
    const { primary } = cluster
    const period = this.#period
    this.#isOutdated = false
    this.#timer?.cancel()

    // An idle process withdraws its entry instead.
    if (this.#isResting) {
      this.#endPeriod()
      this.failure = undefined
      if (period?.connection !== undefined) await board.withdraw(period.primary, pollTimeoutMs).catch(() => {})
      return
    }

    this.#scheduleExchange()
    if (primary?.usable !== true) return

    // Retry once, because the entry's old connection may have broken although the server is healthy.
    const hasSucceeded = await this.#publish(primary)
    if (!hasSucceeded && period !== undefined && cluster.primary?.usable) await this.#publish(cluster.primary)

    if (!this.#isResting) this.onExchanged()
  }

  #scheduleExchange(): void {
    this.#timer = this.#context.clock.setTimer(() => {
      this.#isOutdated = true
      void this.exchange()
    }, EXCHANGE_EVERY_MS)
  }

  /** Publishes this process's entry, and reads the others. Resolves to whether that has succeeded. */
  async #publish(primary: Node): Promise<boolean> {
    const { board, clock, cluster, pollTimeoutMs } = this.#context
    const sent = momentOf(clock)

    // Entries from before an idle time may name incarnations that have ended. Writes would wait for those in vain.
    const entry = this.choice.entry(this.hasPeriod ? this.others : [])
    this.#endLeaseUnlessCovered(entry, sent)
    this.#waitList.begin(entry)

    try {
      const response = await board.show(primary, textOf(entry), Math.max(pollTimeoutMs, LEASE_MS))
      const isSameServer = primary === cluster.primary && response.incarnation === primary.incarnation
      if (!isSameServer) throw new Error('another server has answered')

      this.#onExchangeSucceeded(primary, entry, response, sent)
      return true
    } catch (cause) {
      this.#onExchangeFailed(primary, cause, sent)
      return false
    }
  }

  /** A new writer trusts an entry's `readsFrom` at once. So reads from a replica must stop before the entry drops it. */
  #endLeaseUnlessCovered({ readsFrom }: Entry, now: Moment): void {
    const admitted = [...(this.lease.at(now)?.incarnations.keys() ?? [])]
    if (!admitted.every(node => readsFrom.includes(this.choice.keyOf(node)))) this.lease.end()
  }

  #onExchangeSucceeded(primary: Node, entry: Entry, response: EntriesAnswer, sent: Moment): void {
    const { incarnation, connection } = response
    const now = momentOf(this.#context.clock)
    const others = response.others.map(entryOf)

    // 1. If the earlier entry may have ended, this one starts a new period.
    if (this.#period === undefined || !this.#continues(this.#period, connection)) {
      this.#endPeriod()
      this.#waitList.begin(entry)
    }

    // 2. Update the replicas that writes wait for. Readers may not know a new entry yet.
    const mayBeUnseen = this.#period?.connection === undefined
    if (mayBeUnseen) this.#waitList.inherit(others, now.at)
    this.#waitList.end(now.at, entry)

    // 3. Record the exchange, which proves that the entry stands.
    this.choice.noteEntries(entry, others, this.#period === undefined)
    this.#period ??= { primary, incarnation, connection, beganAt: now.at, proved: LONG_AGO }
    this.#prove(this.#period, sent)
    this.others = others
    this.failure = undefined

    // 4. Update the replicas that reads may use.
    this.#renewLease(entry, others, sent, now)

    // 5. Exchange again if the other entries change this process's own.
    if (textOf(this.choice.entry(others)) !== textOf(entry)) this.#isOutdated = true
    this.isExplained = response.isExplained === true
  }

  /** Admits the replicas that this process reads from and that no other process skips. */
  #renewLease(entry: Entry, others: readonly OtherEntry[], sent: Moment, now: Moment): void {
    const { nodes } = this.#context.cluster
    const isAdmitted = (key: string) => entry.readsFrom.includes(key) && !whoSkips(others, key)
    const admitted = nodes.filter(node => isAdmitted(this.choice.keyOf(node)))

    const smallestBoundMs = Math.min(this.boundMs, ...others.map(({ boundMs }) => boundMs))
    this.lease.renew(admitted, smallestBoundMs, sent, now)
  }

  /** The entry may be gone, so writes wait as they do for a new one. */
  #onExchangeFailed(primary: Node, cause: unknown, sent: Moment): void {
    const { clock } = this.#context
    const since = this.failure?.since ?? clock.now()
    this.failure = { cause, since, isLasting: clock.now() - since > LEASE_MS }

    this.#endPeriod()
    this.#waitList.expire(sent.at)
    this.#waitList.inherit(this.others, clock.now())
    void this.#readWithoutPublishing(primary)
  }

  /** After a failed exchange, the monitor's connection may still reveal which replicas the other processes read from. */
  async #readWithoutPublishing(primary: Node): Promise<void> {
    const { board, clock, pollTimeoutMs } = this.#context
    const entries = await board.read(primary, pollTimeoutMs).catch(() => [])
    if (this.failure !== undefined) this.#waitList.inherit(entries.map(entryOf), clock.now())
  }

  /** Records that the entry still stood when a query was `sent`. */
  #prove(period: EntryPeriod, sent: Moment): void {
    if (sent.at > period.proved.at) period.proved = sent
    this.#waitList.expire(sent.at)
  }

  /** Whether the period's entry still stands on this connection. A process treats it as expired before the primary does. */
  #continues(period: EntryPeriod, connection: object | undefined): boolean {
    return period.connection === connection && isWithin(EXPIRY_MS, period.proved, momentOf(this.#context.clock))
  }

  #endPeriod(): void {
    this.#period = undefined
    this.lease.end()
    this.#waitList.end(this.#context.clock.now())
  }
}
