/** The order in which the variants run. */
import type { Variant } from './variant.ts'

/** Nothing is compared yet, so all variants run at once. */
export async function warmUp(variants: readonly Variant[], operations: number): Promise<void> {
  await Promise.all(variants.map(variant => variant.run(operations)))
}

/**
 * Adds one round to each variant. The variants run one at a time, in short turns, so that other load on the machine affects
 * them equally. The order is random, because a fixed one would always give a variant the aftermath of the same predecessor.
 */
export async function takeTurns(variants: readonly Variant[], turns: number, operationsPerTurn: number): Promise<void> {
  const totals = variants.map(variant => ({ variant, cpuUs: 0, wallUs: 0 }))

  for (let turn = 0; turn < turns; turn++) {
    for (const total of shuffled(totals)) {
      const { cpuUs, wallUs } = await total.variant.run(operationsPerTurn)
      total.cpuUs += cpuUs
      total.wallUs += wallUs
    }
  }

  const operations = turns * operationsPerTurn
  for (const { variant, cpuUs, wallUs } of totals) variant.rounds.push({ cpuUs: cpuUs / operations, wallUs: wallUs / operations })
}

export function shuffled<T>(items: readonly T[]): T[] {
  return items
    .map(item => ({ item, key: Math.random() }))
    .sort((a, b) => a.key - b.key)
    .map(({ item }) => item)
}
