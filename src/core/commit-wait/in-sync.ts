/**
 * In-sync replicas: writes wait only for them, and only they serve by a recent position (`commit-wait.ts`).
 *
 * **The danger.** A writer cannot simply skip a replica that it finds dead or slow: a reader elsewhere may still use it. So
 * the writer tells the readers first, by way of the primary. In an *exchange*, a process shows its own entry there, and then
 * reads the entries of all other processes.
 *
 * 1. **Each busy process shows an entry** (`entry.ts`): its bound, and the replicas that its writes wait for.
 * 2. **A reader admits a replica** (`read-lease.ts`) if an exchange that was sent at most `LEASE_MS` ago found it in every entry.
 *    Only positions that are asked for `GRACE_MS` after the admission count. The least bound applies.
 * 3. **A writer waits** (`wait-list.ts`) for every replica that its entry has named within `LEASE_MS`. It needs a proof that the
 *    entry still stands: any answer on the entry's connection, to a query that was sent at most `GRACE_MS` before the commit.
 *
 * **An entry can end unnoticed,** with its connection. So a write needs the proof even if it skips nothing: a new reader may
 * have one more replica. Thanks to `GRACE_MS`, the readers' position queries mostly serve as the proof.
 *
 * **Why that is enough.** A write has skipped a replica. So an entry without it stood for a whole lease, up to the proof. In
 * that time each reader has seen the entry, or its lease has ended. A later admission comes after the proof. So each
 * position that counts for it was asked for after the commit.
 *
 * **A new entry has not stood for a lease.** Until then its writer also waits for all servers of its own list, and for those that
 * the other entries read from, with their bounds. Each process shows its entry before it reads the others. So of two new
 * processes, one sees the other. A process that can show no entry stays in this state, and so do all while release 0.2.0
 * shows one.
 *
 * **In another region a process shows no entry.** The argument needs only the entries of processes that hold writes or admit
 * replicas. In another region a process does neither: its reads have a token's fence, and it writes only rows of positions,
 * which no such read looks for.
 *
 * **Known limit.** A new writer cannot see a reader whose entry has just ended with its connection. That reader's positions
 * count for one more bound. It can miss the write if it also has a replica or a greater bound that the writer lacks.
 */
import type { Node } from '../node/node.js'
import type { Timer } from '../support/clock.js'
import { inBackground } from '../support/in-background.js'
import { isWithin, LONG_AGO, type Moment, momentOf, sleepUntil } from '../support/moment.js'
import {
  type EntriesAnswer,
  type Entry,
  type EntryBoard,
  EXPIRY_MS,
  entryOf,
  GRACE_MS,
  LEASE_MS,
  type OtherEntry,
  textOf,
  whoSkips,
} from './entry.js'
import { ReadLease } from './read-lease.js'
import { ReplicaChoice } from './replica-choice.js'
import type { HealthContext } from './replica-health.js'
import { type RequiredWait, WaitList } from './wait-list.js'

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
  readonly connection: object | undefined
  /** When the last query was sent that has proved the entry. Without an entry: the last exchange. */
  proved: Moment
}

export class InSync {
  readonly boundMs: number
  readonly choice: ReplicaChoice
  readonly lease = new ReadLease()
  /** The entries of the other processes, by the last exchange. */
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
  #isOutdated = false
  #isResting = true
  #timer: Timer | undefined

  constructor(boundMs: number, context: InSyncContext) {
    this.boundMs = boundMs
    this.#context = context
    this.#waitList = new WaitList(boundMs)
    this.choice = new ReplicaChoice(boundMs, context)
    context.cluster.onChange(node => this.#changed(node))
  }

  get readsFromReplicas(): boolean {
    return this.#context.readsFromReplicas
  }

  /** Whether the last exchange has succeeded, but could show no entry. */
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
   * Whether {@link requiredWait} is enough for a commit whose answer arrived at this moment. If not, a position query may
   * prove that the entry stands.
   */
  isProven(commit: Moment): boolean {
    const period = this.#period
    // A full server may refuse the entry's connection for long. The process then goes on without an entry, and says so.
    if (period === undefined) return this.failure?.isLasting === true
    return isWithin(period.connection === undefined ? LEASE_MS : GRACE_MS, period.proved, commit)
  }

  /** Without a proof, the entry may be gone, and each reader may use its own bound again. */
  boundFor(commit: Moment): number {
    return Math.max(this.requiredWait.boundMs, ...(this.isProven(commit) ? [] : this.others.map(({ boundMs }) => boundMs)))
  }

  /** The primary has answered a position query that was `sent` on this connection. */
  answered(connection: object | undefined, sent: Moment): void {
    const period = this.#period
    if (period?.connection === undefined) return
    if (!this.#continues(period, connection)) {
      this.#endPeriod()
      void this.exchange()
    } else this.#prove(period, sent)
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

  /** Shows the entry and reads the others, or joins an exchange that is under way. Never rejects. */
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

  /** For a database that closes its connections. */
  close(): void {
    this.#isResting = true
    this.#timer?.cancel()
    this.#endPeriod()
  }

  #changed(node: Node): void {
    const { primary, writable } = this.#context.cluster
    const period = this.#period
    const isReplaced = period !== undefined && (period.primary !== primary || period.incarnation !== primary.incarnation)
    if (isReplaced) this.#endPeriod()
    if (!writable) this.failure = undefined
    if (this.choice.judge(node) || isReplaced) this.#isOutdated = true
    if (!this.#isResting && writable && (this.#isOutdated || (period ?? this.failure) === undefined)) void this.exchange()
  }

  async #exchange(): Promise<void> {
    const { board, clock, cluster, pollTimeoutMs } = this.#context
    const { primary } = cluster
    const period = this.#period
    this.#isOutdated = false
    this.#timer?.cancel()
    if (this.#isResting) {
      this.#endPeriod()
      this.failure = undefined
      if (period?.connection !== undefined) await board.withdraw(period.primary, pollTimeoutMs).catch(() => {})
      return
    }
    this.#timer = clock.setTimer(() => {
      this.#isOutdated = true
      void this.exchange()
    }, EXCHANGE_EVERY_MS)
    if (primary?.usable !== true) return
    // The old connection may have broken although the server is well.
    if (!(await this.#show(primary)) && period !== undefined && cluster.writable) await this.#show(cluster.primary!)
    if (!this.#isResting) this.onExchanged()
  }

  async #show(primary: Node): Promise<boolean> {
    const { board, clock, cluster, pollTimeoutMs } = this.#context
    const sent = momentOf(clock)
    // Entries from before an idle time may name incarnations that have ended. Writes would wait for those in vain.
    const entry = this.choice.entry(this.hasPeriod ? this.others : [])
    // A new writer trusts the entry's `readsFrom` at once. So stop reading from a replica before the entry drops it.
    const admitted = [...(this.lease.at(sent)?.incarnations.keys() ?? [])]
    if (!admitted.every(node => entry.readsFrom.includes(this.choice.keyOf(node)))) this.lease.end()
    this.#waitList.begin(entry)
    try {
      const exchange = await board.show(primary, textOf(entry), Math.max(pollTimeoutMs, LEASE_MS))
      if (primary !== cluster.primary || exchange.incarnation !== primary.incarnation)
        throw new Error('another server has answered')
      this.#accept(primary, entry, exchange, sent)
      this.isExplained = exchange.isExplained === true
      return true
    } catch (cause) {
      const since = this.failure?.since ?? clock.now()
      this.failure = { cause, since, isLasting: clock.now() - since > LEASE_MS }
      this.#endPeriod()
      this.#waitList.expire(sent.at)
      this.#waitList.inherit(this.others, clock.now())
      void this.#readWithoutShowing(primary)
      return false
    }
  }

  /** After a failed exchange, the monitor's connection may still tell which replicas the other processes read from. */
  async #readWithoutShowing(primary: Node): Promise<void> {
    const { board, clock, pollTimeoutMs } = this.#context
    const shown = await board.read(primary, pollTimeoutMs).catch(() => [])
    if (this.failure !== undefined) this.#waitList.inherit(shown.map(entryOf), clock.now())
  }

  #accept(primary: Node, entry: Entry, { incarnation, connection, others: shown }: EntriesAnswer, sent: Moment): void {
    const { clock, cluster } = this.#context
    const now = momentOf(clock)
    const others = shown.map(entryOf)
    if (this.#period === undefined || !this.#continues(this.#period, connection)) {
      this.#endPeriod()
      this.#waitList.begin(entry)
    }
    const isUnseen = this.#period?.connection === undefined || others.some(({ oldServers }) => oldServers !== undefined)
    if (isUnseen) this.#waitList.inherit(others, now.at)
    this.#waitList.end(now.at, entry)
    this.choice.noteEntries(entry, others, this.#period === undefined)
    this.#period ??= { primary, incarnation, connection, proved: LONG_AGO }
    this.#prove(this.#period, sent)
    this.others = others
    this.failure = undefined

    const isAdmitted = (key: string) => entry.readsFrom.includes(key) && !whoSkips(others, key, cluster.nodes.length)
    const admitted = cluster.nodes.filter(node => isAdmitted(this.choice.keyOf(node)))
    this.lease.renew(admitted, Math.min(this.boundMs, ...others.map(({ boundMs }) => boundMs)), sent, now)
    if (textOf(this.choice.entry(others)) !== textOf(entry)) this.#isOutdated = true
  }

  #prove(period: EntryPeriod, sent: Moment): void {
    if (sent.at > period.proved.at) period.proved = sent
    this.#waitList.expire(sent.at)
  }

  /** The writer counts its entry as expired before the primary does. */
  #continues(period: EntryPeriod, connection: object | undefined): boolean {
    return period.connection === connection && isWithin(EXPIRY_MS, period.proved, momentOf(this.#context.clock))
  }

  #endPeriod(): void {
    this.#period = undefined
    this.lease.end()
    this.#waitList.end(this.#context.clock.now())
  }
}
