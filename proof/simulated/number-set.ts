/** A set of numbered commits, like MySQL's `gtid_executed`. */
import type { Vector } from '../../src/core/position/timeline.ts'
import type { CommitNumber } from './protocol.ts'

export class NumberSet {
  /** For each origin: all numbers up to this one are in the set. A change replaces the map, so answers may share it. */
  unbroken: Vector
  highest: Vector
  readonly #afterGap = new Set<string>()

  /** `retired`: how many origins the set has from the beginning. */
  constructor(retired = 0) {
    this.unbroken = this.highest = new Map(Array.from({ length: retired }, (_, i) => [`retired-${i}`, BigInt(i + 1)]))
  }

  firstFree(origin: string): bigint {
    return (this.unbroken.get(origin) ?? 0n) + 1n
  }

  has({ origin, number }: CommitNumber): boolean {
    return number < this.firstFree(origin) || this.#afterGap.has(`${origin} ${number}`)
  }

  add({ origin, number }: CommitNumber): void {
    if (number > (this.highest.get(origin) ?? 0n)) this.highest = new Map(this.highest).set(origin, number)
    if (number > this.firstFree(origin)) this.#afterGap.add(`${origin} ${number}`)
    if (number !== this.firstFree(origin)) return
    let end = number
    while (this.#afterGap.delete(`${origin} ${end + 1n}`)) end++
    this.unbroken = new Map(this.unbroken).set(origin, end)
  }
}
