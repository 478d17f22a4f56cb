/**
 * Decides whether the numbers of a replica mean the same commits as the primary's (`term.ts`).
 *
 * **The danger.** A replica that was ahead at a failover follows the new primary without an error, and goes on showing
 * lost rows. If the lost numbers are used again, it skips the new commits, and yet reports their numbers.
 *
 * **The obvious way fails.** A replica is often ahead of the last look at the primary, because that look is older. And
 * once the primary has used the numbers again, no comparison shows anything.
 *
 * **The rules.**
 *
 * 1. A replica has *diverged* if it has numbers that a *later* look at the primary lacks. It serves nothing.
 * 2. It is believed again when it has lost these numbers, or when the primary has got them. The second way is closed
 *    once their own server has lost them: that server will give them to other commits.
 * 3. In each reign, a replica's position counts only after it has passed the comparison, and has applied what the primary
 *    has inherited. So tokens need not name inherited origins.
 * 4. If the primary's own numbers have fallen, a replica beyond them may have the old commits or the new ones. It is
 *    believed only if it was seen without the old ones.
 */
import type { Executed, Vector } from '../position/lineage.js'
import { hasFallen, type Look, numberIn, type Reign } from './term.js'

/** Numbers of one origin that the replica has, and the primary lacked. */
interface Extra {
  /** The primary had the numbers up to this one. */
  readonly kept: bigint
  readonly of: Executed
  /** Their own server has lost them. */
  isReused: boolean
  /** By rule 4: the replica may have them. */
  readonly isGuess: boolean
  /** When the primary was seen to lack them. */
  readonly at: number
}

export class Follower {
  seen: Look
  /** Whether the replica's numbers count in the present reign. */
  isBelieved = false
  /** The oldest answer that waits for its comparison. */
  #open: Look | undefined
  /** What the replica must apply. `undefined`: it has not passed the comparison in this reign. */
  #base: Vector | undefined
  /** The fallen origins whose lost numbers the replica may have. */
  #suspect: readonly string[] = []
  readonly #extra = new Map<string, Extra>()

  constructor(seen: Look) {
    this.seen = this.#open = seen
  }

  /** Whether only a later look at the primary keeps the replica from being believed. */
  get awaitsPrimary(): boolean {
    return this.#open !== undefined && this.#base === undefined && this.#extra.size === 0
  }

  /** Whether the replica has commits whose numbers name other commits, too. */
  get hasReused(): boolean {
    return [...this.#extra.values()].some(({ isReused }) => isReused)
  }

  /** The replica's numbers that the primary was seen to lack. */
  get extra(): Vector {
    const seen = [...this.#extra].filter(([, { isGuess }]) => !isGuess)
    return new Map(seen.map(([origin, { of }]) => [origin, numberIn(of.highest, origin)]))
  }

  /** Why the replica must not be used. `undefined`: it has not diverged, as far as is known. */
  get problem(): string | undefined {
    if (this.#extra.size === 0) return undefined
    const all = [...this.#extra]
    const named = all.slice(0, 3).map(([origin, { kept }]) => `${origin} after number ${kept}`)
    const has = all.every(([, { isGuess }]) => isGuess) ? 'may have' : 'has'
    const then = this.hasReused ? ' Their numbers are used again, so give it a new server id, or restart this process then.' : ''
    return `has diverged: it ${has} transactions that the primary lacks (${named.join(', ')}). Rebuild it as a replica.${then}`
  }

  /** Takes in the replica's next answer. */
  enter(seen: Look): void {
    const isNewLife = seen.incarnation !== this.seen.incarnation
    if (isNewLife || seen.role !== this.seen.role || hasFallen(this.seen, seen)) this.#doubt([], seen)
    this.seen = seen
    this.#open ??= seen
    for (const [origin, { kept, of, isGuess }] of this.#extra) {
      const { applied, highest } = seen.executed
      const hasLost = numberIn(highest, origin) <= kept || (isNewLife && numberIn(applied, origin) < numberIn(of.applied, origin))
      if (hasLost || (isGuess && isNewLife)) this.#extra.delete(origin)
    }
  }

  /** Begins the comparison with a new primary. */
  begin({ fallen, before }: Reign): void {
    const wasCompared = this.#base !== undefined
    this.#doubt(
      fallen.filter(origin => !wasCompared || before!.executed.own.includes(origin)),
      this.seen,
    )
  }

  /** Takes in the answer of any server, which may show that it has lost commits of its own. */
  noteAuthor({ executed: { own, highest }, sentAt }: Look): void {
    for (const [origin, extra] of this.#extra) {
      if (!own.includes(origin) || sentAt < extra.at) continue
      extra.isReused ||= numberIn(highest, origin) < numberIn(extra.of.highest, origin)
    }
  }

  /** Compares the replica with the primary. `isErrant`: whether an origin has only what was written on the replica itself. */
  compare(reign: Reign, isErrant: (origin: string, of: Executed) => boolean): void {
    for (const [origin, { isReused, of }] of this.#extra) if (!isReused && !reign.lacks(of, origin)) this.#extra.delete(origin)
    if (this.#open !== undefined) this.#decide(this.#open, reign, isErrant)
    if (this.#extra.size > 0) this.isBelieved = false
    else if (this.#base !== undefined) this.isBelieved ||= hasAll(this.seen.executed.applied, this.#base)
  }

  #decide(open: Look, reign: Reign, isErrant: (origin: string, of: Executed) => boolean): void {
    const { executed } = open
    const { first, last, before } = reign
    // After the comparison, new numbers of the primary's own origins can only come from the primary.
    const isJudged = (origin: string) => this.#base === undefined || !reign.isOwn(origin)
    const ahead = [...executed.highest.keys()].filter(
      origin => reign.lacks(executed, origin) && isJudged(origin) && !isErrant(origin, executed),
    )
    if (ahead.length > 0 && last.sentAt < open.receivedAt) return
    for (const origin of ahead) this.#note(origin, executed, reign, false)
    this.#open = undefined
    // An answer from before the reign proves nothing good: the old primary may have sent more afterwards.
    if (ahead.length === 0 && this.#base === undefined && (before === undefined || open.sentAt >= first.receivedAt)) {
      for (const origin of this.#suspect) {
        if (numberIn(executed.highest, origin) > reign.keptOf(origin)) this.#note(origin, executed, reign, true)
      }
      this.#base = reign.base()
    }
    if (open === this.seen) return
    this.#open = this.seen
    this.#decide(this.seen, reign, isErrant)
  }

  #note(origin: string, of: Executed, reign: Reign, isGuess: boolean): void {
    if (this.#extra.get(origin)?.isReused) return
    this.#extra.set(origin, { kept: reign.keptOf(origin), of, isReused: reign.isOwn(origin), isGuess, at: reign.last.sentAt })
  }

  #doubt(suspect: readonly string[], open: Look): void {
    this.isBelieved = false
    this.#base = undefined
    this.#suspect = suspect
    this.#open = open
  }
}

export function hasAll(vector: Vector, needed: Vector): boolean {
  for (const [origin, number] of needed) if (numberIn(vector, origin) < number) return false
  return true
}
