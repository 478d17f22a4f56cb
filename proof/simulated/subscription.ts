/**
 * Logical replication from one region to another, as in PostgreSQL. The primary of the receiving region repeats the
 * commits of the other region, in their order.
 *
 * **The danger.** The receiving region remembers a byte position of the other region's log, up to which it has the
 * commits. After a failover in the other region, the new primary's log may end before that position. Then the new
 * primary skips its own new commits until its log has passed the position. It reports no error.
 */
import { Transaction } from './backend.ts'
import type { SimulatedCluster } from './cluster.ts'
import type { Channel } from './network.ts'
import type { Server } from './server.ts'
import type { WalRecord } from './wal.ts'

export interface SubscriptionOptions {
  /** The region whose commits are sent. */
  readonly from: SimulatedCluster
  /** The region that applies them. */
  readonly to: SimulatedCluster
  /** Whether a value that arrives replaces the present value of its key. */
  readonly replaces: (arriving: string, present: string) => boolean
  /**
   * A commit is sent only when every standby of its region has it (`synchronized_standby_slots`). Then a failover
   * never makes the receiving region miss a commit.
   */
  readonly waitsForStandbys: boolean
}

/** How often the receiving region looks whether it must connect again. */
const RETRY_MS = 200

export class Subscription {
  readonly options: SubscriptionOptions
  /** How many commits the receiving region will never get. */
  skipped = 0
  isPaused = false
  #stream: Stream | undefined
  readonly #sent = new Set<WalRecord>()
  readonly #skipped = new Set<WalRecord>()

  constructor(options: SubscriptionOptions) {
    const { from, to } = options
    this.options = options
    for (const id of to.ids) from.place(id, to.server(id).region)
    from.onFlush.add(() => this.#stream?.send())
    this.#stayConnected()
  }

  /** Notes that the other region's primary sends or skips a commit. Counts a skipped commit if it was never sent. */
  passes(record: WalRecord, isSkipped: boolean): void {
    if (isSkipped && !this.#sent.has(record)) this.skipped = this.#skipped.add(record).size
    this.#sent.add(record)
  }

  /** @internal Whether the receiving region will never get this commit. */
  hasSkipped(record: WalRecord): boolean {
    return this.#skipped.has(record)
  }

  #stayConnected(): void {
    const { from, to } = this.options
    if (this.#stream !== undefined && (this.isPaused || !this.#stream.isOpen)) {
      this.#stream.close()
      this.#stream = undefined
    }
    const { primary: sender } = from
    const { primary: receiver } = to
    if (this.#stream === undefined && !this.isPaused && sender !== undefined && receiver !== undefined)
      this.#stream = new Stream(this, sender, receiver)
    from.simulation.after(RETRY_MS, () => this.#stayConnected())
  }
}

/** One connection between the primaries of the two regions. */
class Stream {
  readonly #subscription: Subscription
  readonly #sender: Server
  readonly #receiver: Server
  readonly #incarnations: string
  readonly #toSender: Channel
  readonly #toReceiver: Channel
  #isBroken = false
  /** The receiving region wants the commits after this position. `undefined`: its request has not arrived yet. */
  #start: number | undefined
  /** The index of the next record to send. */
  #next = 0
  /** Commits that have arrived from the other region, but are not yet applied on the receiving primary. */
  readonly #commits: WalRecord[] = []
  #isRepeating = false

  constructor(subscription: Subscription, sender: Server, receiver: Server) {
    this.#subscription = subscription
    this.#sender = sender
    this.#receiver = receiver
    this.#incarnations = this.#currentIncarnations
    const { network } = sender.context
    const onBreak = () => this.close()
    this.#toSender = network.channel(receiver.id, sender.id, onBreak)
    this.#toReceiver = network.channel(sender.id, receiver.id, onBreak)
    const start = receiver.origins.get(sender.system) ?? 0
    this.#toSender.send(() => {
      this.#start = start
      this.send()
    })
  }

  /** Whether both servers are still the primaries of their regions, and have not restarted since the connection began. */
  get isOpen(): boolean {
    const { from, to } = this.#subscription.options
    const arePrimaries = from.primary === this.#sender && to.primary === this.#receiver
    return !this.#isBroken && arePrimaries && this.#incarnations === this.#currentIncarnations
  }

  get #currentIncarnations(): string {
    return `${this.#sender.lifeId} ${this.#receiver.lifeId}`
  }

  close(): void {
    this.#isBroken = true
    this.#toSender.close()
    this.#toReceiver.close()
  }

  /** Sends all commits that the sending region's primary may send now. */
  send(): void {
    const start = this.#start
    if (start === undefined || !this.isOpen) return
    const { wal, flushed } = this.#sender
    for (;;) {
      const record = wal.records[this.#next]
      if (record === undefined || record.end > flushed || !this.#isReleased(record)) return
      this.#next++
      if (record.versions.length === 0 || record.origin !== undefined) continue
      const isSkipped = record.end <= start
      this.#subscription.passes(record, isSkipped)
      if (!isSkipped) this.#toReceiver.send(() => this.#receiver.whenAwake(() => this.#arrived(record)))
    }
  }

  #isReleased(record: WalRecord): boolean {
    const { from, waitsForStandbys } = this.#subscription.options
    if (!waitsForStandbys) return true
    return from.ids.every(id => {
      const { recovering, flushed, wal } = from.server(id)
      return !recovering || (wal.records[this.#next] === record && flushed >= record.end)
    })
  }

  #arrived(commit: WalRecord): void {
    this.#commits.push(commit)
    this.#repeatNext()
  }

  #repeatNext(): void {
    const commit = this.#commits[0]
    if (this.#isRepeating || commit === undefined || !this.isOpen) return
    this.#isRepeating = true
    this.#repeat(commit, isDone => {
      this.#isRepeating = false
      if (isDone) this.#commits.shift()
      this.#repeatNext()
    })
  }

  /**
   * Repeats a commit of the other region on the receiving primary. Calls `done` with false if a row lock was not free
   * in time, or if the connection has ended. Never calls `done` if the receiving server has stopped.
   */
  #repeat({ end, versions }: WalRecord, done: (isDone: boolean) => void): void {
    const receiver = this.#receiver
    const { data, locks } = receiver
    const transaction = new Transaction(false, false, { system: this.#sender.system, position: end })

    const take = (index: number) => {
      const version = versions[index]
      if (version === undefined) return receiver.commit(transaction, () => done(true))
      locks.acquire(transaction, version.key, isAcquired => {
        if (!isAcquired || !this.isOpen) {
          locks.release(transaction)
          return done(false)
        }
        const present = data.get(version.key)
        if (present === undefined || this.#subscription.options.replaces(version.value, present.value))
          transaction.versions.push({ ...version, prev: present?.value ?? null })
        take(index + 1)
      })
    }

    take(0)
  }
}
