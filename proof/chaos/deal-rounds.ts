/** Plans faults of any kinds, and plays them. */
import { setTimeout as sleep } from 'node:timers/promises'
import { Random } from '../random.ts'

export interface Planned<Kind extends string, Target> {
  readonly kind: Kind
  readonly target: Target
  /** The start of the fault, in milliseconds after the start of the round. */
  readonly afterMs: number
  readonly holdMs: number
  /** A number in [0, 1) that selects a variant of the fault. */
  readonly variant: number
}

/** Overlapping faults. After each round, the servers must recover before the next round begins. */
export type RoundOf<Kind extends string, Target> = readonly Planned<Kind, Target>[]

export interface Rules<Kind extends string, Target> {
  /** Every kind of fault, with its possible targets. */
  readonly targets: Readonly<Record<Kind, readonly Target[]>>
  /** Whether two faults must not overlap. */
  collide(a: Placed<Kind, Target>, b: Placed<Kind, Target>): boolean
  readonly mostInARound: number
  /** The shortest and the longest time for which a fault holds. */
  readonly holdMs: readonly [least: number, most: number]
}

type Placed<Kind extends string, Target> = Pick<Planned<Kind, Target>, 'kind' | 'target'>

/**
 * Generates rounds without end. Each kind comes once before any kind comes again, as far as the faults of a round allow it. So a
 * run of a few minutes has all kinds.
 */
export function* dealRounds<Kind extends string, Target>(
  seed: number,
  kinds: readonly Kind[],
  { targets, collide, mostInARound, holdMs }: Rules<Kind, Target>,
): Generator<RoundOf<Kind, Target>, never> {
  const random = new Random(seed)
  let deck: Kind[] = []
  for (;;) {
    const round: Planned<Kind, Target>[] = []
    const size = random.whole(1, mostInARound)
    if (deck.length < size) deck = [...deck, ...random.shuffled(kinds)]
    for (const kind of [...deck]) {
      if (round.length === size) break
      const free = targets[kind].filter(target => round.every(other => !collide({ kind, target }, other)))
      if (free.length === 0) continue
      const target = random.pick(free)
      deck.splice(deck.indexOf(kind), 1)
      round.push({ kind, target, afterMs: random.whole(0, 1_000), holdMs: random.whole(...holdMs), variant: random.next() })
    }
    yield round
  }
}

/**
 * Plays one round. `begin` resolves when a fault is in effect, to the function that ends it. Ends every fault, even if another
 * fault failed.
 */
export async function playRound<Kind extends string, Target>(
  round: RoundOf<Kind, Target>,
  begin: (plan: Planned<Kind, Target>) => Promise<() => Promise<void>>,
): Promise<void> {
  const results = await Promise.allSettled(
    round.map(async plan => {
      await sleep(plan.afterMs)
      const end = await begin(plan)
      await sleep(plan.holdMs)
      await end()
    }),
  )
  for (const result of results) if (result.status === 'rejected') throw result.reason
}
