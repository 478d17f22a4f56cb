/**
 * What one traveller may expect. He writes increasing numbers to his own key, one after another. So "does he see his own
 * write?" is a question about numbers, and this file needs to know nothing of positions.
 */
import type { Guarantee } from '../../../src/core/token/history.js'
import type { RegionRule } from './rules.js'

/** The facts that only the world knows. */
export interface Surroundings {
  /** Whether a failover has cut off this number of a key. */
  isLost(key: string, number: number): boolean
  /**
   * Whether another region has skipped this number after a failover, and a second failover has hidden that. Only the first
   * row of the write's own history tells of a skip (`region-rows.ts`). After the second failover, tokens name the next
   * history, whose first row does arrive. This needs a world without `synchronized_standby_slots`.
   */
  isSkippedUnseen(key: string, number: number): boolean
  /** Whether other regions may have what a failover has cut off. */
  readonly mayMissRows: boolean
  /** To be called with a broken rule, and with what happened. */
  complain(rule: RegionRule, words: string): void
}

export class Traveller {
  readonly id: string
  readonly guarantee: Guarantee
  /** The device's token. */
  token: string | undefined
  /** When the last request began that told him that something may be lost. */
  toldAt = 0
  readonly #world: Surroundings
  /** The last number that he has tried to write. */
  #tried = 0
  readonly #acknowledged: number[] = []
  /** The least number that his next read may show, unless it tells of a loss. */
  #expected = 0
  /** The device has no token yet. */
  #isNewDevice = true
  /** What a write replaced, although it should have replaced a later number. His next read must tell of that. */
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

  /** From now on he uses another device, and must see the writes of all earlier ones. */
  takesNewDevice(): void {
    this.token = undefined
    this.#isNewDevice = true
    this.#unsaid = undefined
    this.#seen.clear()
    this.#expected = this.#acknowledged.at(-1) ?? 0
  }

  /** `isTold`: the answer says that the write did not see all earlier ones. */
  wrote(number: number, replaced: number, isTold: boolean): void {
    // If other regions have what was cut off here, they have all that his token names. So none of them can tell of the loss.
    const isUntellable = this.#world.mayMissRows && this.#world.isLost(this.id, this.#expected)
    if (replaced < this.#least && !isTold && !isUntellable && !this.#world.isSkippedUnseen(this.id, this.#least))
      this.#unsaid = `his write ${number} replaced ${replaced}, although ${this.#expected} was acknowledged`
    this.#acknowledged.push(number)
    this.#expected = number
  }

  /** A read of `key` has shown `number`. `isTold`: its outcome says that a write may be lost. */
  read(key: string, number: number, isTold: boolean): void {
    if (isTold) this.wasTold()
    if (this.#unsaid !== undefined) this.#complain('builds-on-own-writes', `${this.#unsaid}, and his next read did not tell`)
    this.#unsaid = undefined
    const least = key === this.id ? this.#least : 0
    if (number < least && !this.#world.isSkippedUnseen(key, least))
      this.#complain('own-writes-everywhere', `he saw ${number}, although ${least} was acknowledged`)
    const seen = this.#seen.get(key) ?? []
    const before = seen.find(each => each > number && !this.#world.isLost(key, each) && !this.#world.isSkippedUnseen(key, each))
    if (this.guarantee === 'monotonic-reads' && before !== undefined)
      this.#complain('never-back', `he saw ${number} of ${key}, after he had seen ${before}`)
    this.#seen.set(key, [...seen, number])
  }

  /** He was told that something may be lost. So his next read may show less. */
  wasTold(): void {
    this.#unsaid = undefined
    this.#expected = 0
    this.#seen.clear()
  }

  /** A response has reached the device, and with it a token. */
  hasToken(token: string): void {
    this.#expected = this.#least
    this.#isNewDevice = false
    this.token = token
  }

  /**
   * A new device has no position of a write that a failover has cut off. So nobody can tell it of that loss.
   */
  get #least(): number {
    if (!this.#isNewDevice) return this.#expected
    return this.#acknowledged.findLast(number => number <= this.#expected && !this.#world.isLost(this.id, number)) ?? 0
  }

  #complain(rule: RegionRule, words: string): void {
    this.#world.complain(rule, `${this.id}: ${words}`)
  }
}
