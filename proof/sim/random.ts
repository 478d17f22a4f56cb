import { Random as Generator } from '../simulated/random.ts'

/** The random generator for schedules, with the distributions that they need. */
export class Random extends Generator {
  /** A whole number from `min` to `max`, both included. */
  int(min: number, max: number): number {
    return min + this.below(max - min + 1)
  }

  /** An exponentially distributed duration in whole milliseconds, with the mean `meanMs` and at most five times that. */
  around(meanMs: number): number {
    return Math.round(Math.min(5, -Math.log(1 - this.next())) * meanMs)
  }

  /** `count` different items, or all if there are fewer. */
  some<T>(items: readonly T[], count: number): T[] {
    const rest = [...items]
    const picked: T[] = []
    while (picked.length < count && rest.length > 0) picked.push(...rest.splice(this.below(rest.length), 1))
    return picked
  }

  /** A random key. Each key's probability is proportional to its weight. */
  weighted<K extends string>(weights: Readonly<Record<K, number>>): K {
    const entries = Object.entries(weights) as [K, number][]
    let left = this.next() * entries.reduce((sum, [, weight]) => sum + weight, 0)
    for (const [key, weight] of entries) {
      left -= weight
      if (left < 0) return key
    }
    return entries[entries.length - 1]![0]
  }
}
