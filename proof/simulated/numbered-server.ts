/**
 * A simulated server that numbers its commits, as MySQL does with GTIDs. It tells clients no timeline and no record of
 * promotions. It replicates by numbers: it takes every commit whose number it lacks, and keeps all that it has.
 */
import type { Executed } from '../../src/core/position/timeline.ts'
import type { Transaction } from './backend.ts'
import { NumberSet } from './number-set.ts'
import type { AnyAnswer, CommitNumber, InternalQuery } from './protocol.ts'
import { Server } from './server.ts'
import type { Version, WalRecord } from './wal.ts'

/** How servers number their commits. */
export interface NumberingOptions {
  /** How many origins each server has, like MariaDB's domains. A commit's first key chooses one. Default 1. */
  readonly domains?: number
  /** How many origins of retired servers all servers have. Default 0. */
  readonly retired?: number
  /** The probability that a replica applies a commit after later ones, which leaves a gap for a while. Default 0. */
  readonly gapChance?: number
}

/** How long a replica holds a commit back, in ms. */
const GAP_MS = [5, 80] as const

/** The number of each commit. All copies of a commit share one list of versions. */
const numbers = new WeakMap<readonly Version[], CommitNumber>()

export class NumberedServer extends Server {
  /** The server's own name, like `server_uuid`. */
  name = this.id
  options: NumberingOptions = {}
  /** Called before this server logs a commit of its own. */
  onNumber: (number: CommitNumber, versions: readonly Version[]) => void = () => {}
  /** Called when this replica leaves out a commit, because it has another one with the same number. */
  onSkip: (number: CommitNumber) => void = () => {}
  /** Every commit in the log, or on the way into it. */
  #logged = new NumberSet()
  #shown = new NumberSet()
  /** How many records of a replica's log are in `#shown`. */
  #counted = 0
  /** Received commits that wait for an earlier one, or are held back. */
  #relay: { readonly record: WalRecord; isHeld: boolean }[] = []
  #known = new Set<readonly Version[]>()

  get own(): readonly string[] {
    return Array.from({ length: this.options.domains ?? 1 }, (_, i) => (i === 0 ? this.name : `${this.name}:${i}`))
  }

  /** Whether this server has a commit that `other` lacks. */
  hasMoreThan(other: Server): boolean {
    const theirs = new Set(other.wal.records.map(({ versions }) => versions))
    return [...this.#known].some(versions => !theirs.has(versions))
  }

  override commit(transaction: Transaction, done: () => void): void {
    const { versions } = transaction
    if (versions.length === 0) {
      super.commit(transaction, done)
      return
    }

    const { own } = this
    const origin = own[versions[0]!.key.charCodeAt(versions[0]!.key.length - 1) % own.length]!
    const number = { origin, number: this.#logged.firstFree(origin) }
    this.onNumber(number, versions)
    numbers.set(versions, number)
    this.#log(versions)
    super.commit(transaction, () => {
      this.#shown.add(number)
      done()
    })
  }

  /** A source refuses a replica that is ahead in the source's own numbers. It sends any other one its whole log. */
  override startFor(standby: Server): number | undefined {
    const theirs = (standby as NumberedServer).#logged.highest
    return this.own.some(origin => (theirs.get(origin) ?? 0n) > (this.#logged.highest.get(origin) ?? 0n)) ? undefined : 0
  }

  /** Nothing is ever removed from a replica's log. */
  override get dropsRecords(): boolean {
    return false
  }

  override received(records: readonly WalRecord[]): void {
    const { life } = this
    for (const record of records) {
      const number = numbers.get(record.versions)
      if (number === undefined || this.#known.has(record.versions)) continue
      if (this.#logged.has(number)) {
        this.onSkip(number)
        if (this.life !== life) return
        continue
      }
      this.#log(record.versions)
      const waiting = { record, isHeld: this.random.chance(this.options.gapChance ?? 0) }
      this.#relay.push(waiting)
      if (!waiting.isHeld) continue
      this.later(this.draw(GAP_MS), () => {
        waiting.isHeld = false
        this.#release()
      })
    }

    this.#release()
  }

  override promote(timeline: number): void {
    for (const waiting of this.#relay) waiting.isHeld = false
    this.#release()
    super.promote(timeline)
    this.#count(this.wal.records.length)
  }

  override describe(kind: InternalQuery, committed?: readonly Version[]): AnyAnswer {
    return { ...super.describe(kind), executed: this.#executed(), own: committed && numbers.get(committed) } as AnyAnswer
  }

  protected override started(consistent?: number): void {
    this.#logged = new NumberSet(this.options.retired)
    this.#shown = new NumberSet(this.options.retired)
    this.#known = new Set()
    this.#relay = []
    this.#counted = 0
    for (const { versions } of this.wal.records) this.#log(versions)
    super.started(consistent)
    if (!this.recovering) this.#count(this.wal.records.length)
  }

  #executed(): Executed {
    // On a replica, the numbers follow a moment after readers see a commit.
    if (this.recovering) this.#count(this.wal.countUpTo(this.replayPosition))
    const { upstream } = this.receiver
    const source =
      this.recovering && upstream !== undefined ? (this.context.serverOf(upstream) as NumberedServer).name : undefined
    return { server: this.name, source, own: this.own, applied: this.#shown.unbroken, highest: this.#logged.highest }
  }

  #log(versions: readonly Version[]): void {
    const number = numbers.get(versions)
    if (number === undefined) return
    this.#known.add(versions)
    this.#logged.add(number)
  }

  #count(records: number): void {
    for (; this.#counted < records; this.#counted++) {
      const number = numbers.get(this.wal.records[this.#counted]!.versions)
      if (number !== undefined) this.#shown.add(number)
    }
  }

  /** Moves commits into the log. A commit may overtake those that change other keys. */
  #release(): void {
    const blocked = new Set<string>()
    this.#relay = this.#relay.filter(({ record: { versions, insertedAt }, isHeld }) => {
      const waits = isHeld || versions.some(({ key }) => blocked.has(key))
      if (waits) for (const { key } of versions) blocked.add(key)
      else this.wal.insert(versions, insertedAt, this.random)
      return waits
    })
    super.received([])
  }
}
