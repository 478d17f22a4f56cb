/**
 * What one traveller may expect. Travellers write increasing numbers to their own keys, one after another. So whether they
 * see their own writes is a question about numbers, and this file needs to know nothing of positions.
 */

import type { Guarantee } from '../../../src/core/position/guarantee.ts'
import type { Grant } from '../excuses.ts'
import type { RegionRule } from './rules.ts'

/** The facts that only the world knows. */
export interface Surroundings {
  /** Whether a failover has cut off this number of a key. */
  isLost(key: string, number: number): boolean
  /** Whether another region has skipped this number after a failover, and a second failover has hidden that. */
  isSkippedUnseen(key: string, number: number): boolean
  readonly excuse: Grant
  /** To be called with a broken rule, and with what happened. */
  complain(rule: RegionRule, words: string): void
}

export class Traveller {
  readonly id: string
  readonly guarantee: Guarantee
  /** The device's token. */
  token: string | undefined
  /** When the last request began that reported a possible loss. */
  lossReportedAt = 0
  readonly #world: Surroundings
  /** The last number that the traveller has tried to write. */
  #tried = 0
  readonly #acknowledged: number[] = []
  /** The least number that the next read may show, unless it reports a loss. */
  #expected = 0
  /** The numbers that earlier devices wrote, while this device has no position that includes them. */
  #unlocated: readonly number[] = []
  /** Those that a failover had lost when the device got its position. */
  #lostUnlocated: readonly number[] = []
  /** What a write replaced, although it should have replaced a later number. The next read must report that. */
  #unsaid: string | undefined
  /** For monotonic reads: the numbers that the device has seen of each key. */
  readonly #seen = new Map<string, number[]>()

  constructor(id: string, guarantee: Guarantee, world: Surroundings) {
    this.id = id
    this.guarantee = guarantee
    this.#world = world
  }

  /** The next number to write. */
  next(): number {
    return ++this.#tried
  }

  /** From now on the traveller uses another device, and must see the writes of all earlier ones. */
  takesNewDevice(): void {
    this.token = undefined
    this.#unlocated = [...this.#acknowledged]
    this.#unsaid = undefined
    this.#seen.clear()
    this.#expected = this.#acknowledged.at(-1) ?? 0
  }

  /** `reportsLoss`: the answer says that the write did not see all earlier ones. */
  wrote(number: number, replaced: number, reportsLoss: boolean): void {
    // If other regions have what was cut off here, they have all that the token names. So none of them can detect the loss.
    const isUndetectable = () => this.#world.isLost(this.id, this.#expected) && this.#world.excuse('region-ahead')
    if (!reportsLoss && this.#misses(replaced) && !isUndetectable())
      this.#unsaid = `the write ${number} replaced ${replaced}, although ${this.#expected} was acknowledged`
    this.#acknowledged.push(number)
    this.#expected = number
  }

  /** A read of `key` has shown `number`. `reportsLoss`: its outcome says that a write may be lost. */
  read(key: string, number: number, reportsLoss: boolean): void {
    if (reportsLoss) this.noteLossReport()
    if (this.#unsaid !== undefined)
      this.#complain('builds-on-own-writes', `${this.#unsaid}, and the next read did not report that`)
    this.#unsaid = undefined
    if (key === this.id && this.#misses(number))
      this.#complain('own-writes-everywhere', `saw ${number}, although ${this.#expected} was acknowledged`)
    if (this.guarantee !== 'monotonic-reads') return
    const isLost = (each: number) => this.#world.isLost(key, each) && this.#world.excuse('lost-after-read-abroad')
    const seen = this.#seen.get(key) ?? []
    const before = seen.find(each => each > number && !isLost(each) && !this.#isSkipped(key, each))
    if (before !== undefined) this.#complain('never-back', `saw ${number} of ${key}, after having seen ${before}`)
    this.#seen.set(key, [...seen, number])
  }

  /** A possible loss was reported, so the next read may show less. */
  noteLossReport(): void {
    this.#unsaid = undefined
    this.#expected = 0
    this.#seen.clear()
  }

  /**
   * A response has reached the device, and with it a token. `isLocated`: every region has told its position. Otherwise the token
   * only says that there may be a write somewhere, and a failover can still lose such a write without a report.
   */
  hasToken(token: string, isLocated = true): void {
    if (isLocated && this.#unlocated.length > 0) {
      this.#lostUnlocated = this.#unlocated.filter(number => this.#world.isLost(this.id, number))
      this.#unlocated = []
    }
    this.token = token
  }

  /** Whether `shown` lacks one of the traveller's writes, without an excuse. */
  #misses(shown: number): boolean {
    const isUnknown = (number: number) =>
      this.#lostUnlocated.includes(number) || (this.#unlocated.includes(number) && this.#world.isLost(this.id, number))
    const missed = this.#acknowledged
      .filter(number => shown < number && number <= this.#expected)
      .findLast(number => !(isUnknown(number) && this.#world.excuse('lost-before-device-knew')))
    return missed !== undefined && !this.#isSkipped(this.id, missed)
  }

  #isSkipped(key: string, number: number): boolean {
    return this.#world.isSkippedUnseen(key, number) && this.#world.excuse('skipped-unseen')
  }

  #complain(rule: RegionRule, words: string): void {
    this.#world.complain(rule, `${this.id}: ${words}`)
  }
}
