/**
 * One simulated PostgreSQL server: its copy of the log, and how far it has written that log to disk and applied it.
 * `streaming.ts` has the replication, `backend.ts` the statements.
 */

import type { Timer } from '../../src/core/time/clock.ts'
import type { Transaction } from './backend.ts'
import type { Network } from './network.ts'
import type { AnyAnswer, CheckRow, InternalQuery, KeptDecision, PositionRow, Snapshots } from './protocol.ts'
import type { ServerTimes } from './server-process.ts'
import { ServerProcess, type SimulatedServerSpec } from './server-process.ts'
import type { Simulation } from './simulation.ts'
import { Receiver, Senders } from './streaming.ts'
import { logFrom, transactionAt } from './table-log.ts'
import type { Version, Wal, WalRecord } from './wal.ts'

export class Server extends ServerProcess {
  readonly system: string
  readonly context: ServerContext
  wal: Wal
  /** The highest timeline that a promotion of this server has begun, also before a rebuild. */
  promotedTo = 0
  /** The position up to which the log is on disk. A crash loses the rest. */
  flushed = 0
  /** How many records of the log a standby has applied to `data`. Does not change while the server is a primary. */
  applied = 0
  recovering: boolean
  /** Decisions on which server is the primary are numbered. This is the highest number in the server's data. */
  decided = 0
  readonly #renumberedIds = new Map<number, number>()
  /** For each other region: the position in that region's log up to which this server has that region's commits. */
  readonly origins = new Map<string, number>()
  readonly senders: Senders
  readonly receiver: Receiver
  #replaying: Timer | undefined
  #walWriter: Timer | undefined
  /** The virtual time from which the reported replay position includes the last applied record. */
  #positionAt = 0
  /** The ends of its own commits, in the order in which this server has shown them to readers. */
  readonly #shownCommits: number[] = []
  /** How far it had received the log when it was promoted. `null`: it has not been promoted since its start. */
  #receivedAtPromotion: bigint | null = null

  constructor(context: ServerContext, spec: SimulatedServerSpec, system: string, wal: Wal, recovering: boolean) {
    super(context, spec)
    this.context = context
    this.system = system
    this.wal = wal
    this.recovering = recovering
    this.flushed = wal.end
    this.senders = new Senders(this)
    this.receiver = new Receiver(this)
  }

  get writable(): boolean {
    return !this.recovering
  }

  /**
   * Commits a transaction in four steps: it writes the record to the log, flushes the log to disk, shows the changes
   * to readers, and calls `done`. An asynchronous commit is flushed only after `done`. So a crash may lose it
   * although the client was told that it succeeded.
   */
  commit(transaction: Transaction, done: () => void): void {
    const { versions, origin } = transaction
    if (versions.length === 0) {
      this.locks.release(transaction)
      done()
      return
    }

    const { end } = this.wal.insert(versions, this.context.simulation.now(), this.random, { origin })
    // As in PostgreSQL, this position moves before readers see the commit.
    if (origin !== undefined) this.origins.set(origin.system, origin.position)
    for (const version of versions) this.context.committed(version)

    const finish = () => {
      this.#shownCommits.push(end)
      for (const version of versions) {
        this.data.set(version.key, version)
        this.context.shown(version)
      }
      this.locks.release(transaction)
      done()
    }

    if (transaction.asyncCommit) {
      finish()
      this.#walWriter ??= this.later(this.draw(this.context.times.walWriterMs), () => {
        this.#walWriter = undefined
        this.flush(this.wal.end)
      })
    } else {
      this.later(this.draw(this.context.times.flushMs), () => {
        this.flush(end)
        finish()
      })
    }
  }

  decide(decision: KeptDecision): boolean {
    if (this.recovering) return false
    this.wal.insert([], this.context.simulation.now(), this.random, { decision })
    this.flush(this.wal.end)
    this.#learn(decision)
    return true
  }

  /**
   * The number that clients see for a timeline. It differs from `timeline` if Tidemark has renumbered the timeline,
   * because two promotions had taken the same number.
   */
  timelineIdOf(timeline: number): number {
    return this.#renumberedIds.get(timeline) ?? timeline
  }

  #learn({ number, epoch }: KeptDecision): void {
    this.decided = Math.max(this.decided, number)
    if (epoch !== undefined) this.#renumberedIds.set(Math.floor(epoch), epoch)
  }

  /** Notes that the log is on disk up to `position`, and sends the new part to the standbys. */
  flush(position: number): void {
    if (position <= this.flushed) return
    this.flushed = position
    this.senders.pump()
    this.context.flushed()
  }

  /** Adds newly received records to the standby's log, and applies them. */
  received(records: readonly WalRecord[]): void {
    for (const record of records) this.wal.records.push(record)
    this.flush(this.wal.end)
    this.replay()
  }

  /** Lets a standby apply the records that it has received, unless it is doing so already. */
  replay(): void {
    if (this.#replaying !== undefined || this.replayPaused || !this.recovering || this.state !== 'running') return
    const next = this.wal.records[this.applied]
    if (next === undefined) return
    const due = Math.max(next.insertedAt + this.applyDelayMs - this.context.simulation.now(), 0)
    this.#replaying = this.later(due + this.draw(this.context.times.replayMs), () => {
      this.#replaying = undefined
      if (this.replayPaused || !this.recovering) return
      this.#apply()
      this.replay()
    })
  }

  /**
   * Returns how many of its `count` records the standby can keep when it follows this server. The standby drops the
   * others, which it has not applied: they may belong to an abandoned history.
   *
   * Returns `undefined` if the standby cannot follow, for example because it has applied a record that this server
   * does not have on disk.
   */
  startFor(standby: Server, count: number): number | undefined {
    const { wal, flushed } = this
    if (standby.system !== this.system || standby.wal.timeline > wal.timeline) return undefined
    const mine = wal.countUpTo(flushed)
    let common = Math.min(count, mine)
    while (common > 0 && wal.records[common - 1] !== standby.wal.records[common - 1]) common--
    return common >= standby.applied && (common === count || standby.wal.timeline < wal.timeline) ? common : undefined
  }

  /** Whether a standby drops the records that a new upstream server lacks. */
  get dropsRecords(): boolean {
    return true
  }

  /** Removes the records after `position` from a standby's log, because its new upstream server lacks them. */
  truncate(position: number): void {
    this.wal.truncate(position)
    this.flushed = Math.min(this.flushed, this.wal.end)
    // The next record to apply may be one of the dropped ones.
    this.#replaying?.cancel()
    this.#replaying = undefined
    this.replay()
  }

  /** The replay position that a standby reports. It is a moment behind the data that readers see. */
  get replayPosition(): number {
    const shown = this.context.simulation.now() < this.#positionAt ? this.applied - 1 : this.applied
    return this.wal.records[shown - 1]?.end ?? 0
  }

  /** Applies the log after a start. A standby accepts connections after the first `consistent` records. */
  protected started(consistent = this.wal.records.length): void {
    this.data.clear()
    this.#renumberedIds.clear()
    this.origins.clear()
    this.applied = this.decided = 0
    this.#positionAt = 0
    this.#receivedAtPromotion = null
    const open = this.recovering ? Math.min(consistent, this.wal.records.length) : this.wal.records.length
    while (this.applied < open) this.#redo()
    if (this.recovering) {
      this.replay()
      this.receiver.start()
    } else this.checkpoint()
  }

  protected ended(lost: boolean, notifiesStandbys: boolean): void {
    this.#replaying?.cancel()
    this.#walWriter?.cancel()
    this.#replaying = this.#walWriter = undefined
    this.senders.close(notifiesStandbys)
    this.receiver.stop()
    if (lost) this.wal.truncate(this.flushed)
    else this.flushed = this.wal.end
  }

  /** Makes a standby the primary of a new timeline, which begins at the end of the received log. Its connections stay open. */
  promote(timeline: number): void {
    this.receiver.stop()
    while (this.applied < this.wal.records.length) this.#apply()
    this.#replaying?.cancel()
    this.#replaying = undefined
    this.recovering = false
    this.#receivedAtPromotion = this.wal.lsn(this.wal.end)
    this.wal.branch(timeline)
    this.promotedTo = Math.max(this.promotedTo, timeline)
    this.senders.switchTimeline()
    this.checkpoint()
  }

  /** Writes a record without data, and flushes it. Every start and every promotion of a primary leaves such a record. */
  checkpoint(): void {
    this.wal.insert([], this.context.simulation.now(), this.random)
    this.flush(this.wal.end)
  }

  describe(kind: InternalQuery): AnyAnswer {
    const { wal } = this
    switch (kind) {
      case 'position':
        return this.#position()
      case 'check':
        return {
          ...this.#position(),
          decided: this.decided,
          system: this.system,
          record: wal.timeline,
          started: this.lifeId,
          geometry: wal.geometry,
        } satisfies CheckRow
      case 'log-end':
        return { insert: wal.lsn(wal.insertPosition), flush: wal.lsn(this.flushed) }
      case 'latest':
        return { ...this.#position(), flush: wal.lsn(this.flushed), snapshot: String(this.#shownCommits.length) }
      case 'timeline-history':
        return {
          timeline: this.timelineIdOf(wal.timeline),
          ancestors: wal.ancestors.map(({ timeline, switchAt }) => ({
            timeline: this.timelineIdOf(timeline),
            switchAt: wal.lsn(switchAt),
          })),
        }
    }
  }

  readLog(from: bigint, [before, after]: Snapshots): AnyAnswer {
    const ended = this.#shownCommits.slice(Number(before), Number(after)).map(end => transactionAt(this.wal.lsn(end)))
    return { ...this.#position(), ...logFrom(this.wal, from, this.flushed), ended }
  }

  #position(): PositionRow {
    const { wal, recovering } = this
    const timeline = recovering ? this.receiver.timeline : wal.timeline
    return {
      recovering,
      received: recovering ? wal.lsn(wal.end) : this.#receivedAtPromotion,
      applied: wal.lsn(recovering ? this.replayPosition : wal.insertPosition),
      timeline: timeline === null ? null : this.timelineIdOf(timeline),
    }
  }

  #apply(): void {
    this.#positionAt = this.context.simulation.now() + this.draw(this.context.times.positionLagMs)
    this.#redo()
  }

  #redo(): void {
    const { versions, decision, origin } = this.wal.records[this.applied++]!
    for (const version of versions) this.data.set(version.key, version)
    if (decision !== undefined) this.#learn(decision)
    if (origin !== undefined) this.origins.set(origin.system, origin.position)
  }
}

export interface ServerContext {
  readonly simulation: Simulation
  readonly network: Network
  readonly times: ServerTimes
  readonly serverOf: (id: string) => Server | undefined
  /** Called for every value that is committed on any server. */
  readonly committed: (version: Version) => void
  /** Called when readers can see a new value on the server that wrote it. */
  readonly shown: (version: Version) => void
  /** Called when a server has written more of its log to disk. */
  readonly flushed: () => void
}
