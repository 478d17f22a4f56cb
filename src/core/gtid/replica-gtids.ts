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
import { type GtidSnapshot, hasLostGtids, numberIn, type Term } from './term.js'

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

export class ReplicaGtids {
  seen: GtidSnapshot
  /** Whether the replica's numbers count in the present reign. */
  isTrusted = false
  /** The oldest answer that waits for its comparison. */
  #pending: GtidSnapshot | undefined
  /** What the replica must apply. `undefined`: it has not passed the comparison in this reign. */
  #base: Vector | undefined
  /** The fallen origins whose lost numbers the replica may have. */
  #suspect: readonly string[] = []
  readonly #extra = new Map<string, Extra>()

  constructor(seen: GtidSnapshot) {
    this.seen = this.#pending = seen
  }

  /** Whether only a later look at the primary keeps the replica from being believed. */
  get awaitsPrimary(): boolean {
    return this.#pending !== undefined && this.#base === undefined && this.#extra.size === 0
  }

  /** Whether the replica has commits whose numbers name other commits, too. */
  get hasReused(): boolean {
    return [...this.#extra.values()].some(({ isReused }) => isReused)
  }

  /** The replica's numbers that the primary was seen to lack. */
  get extra(): Vector {
    const seen = [...this.#extra].filter(([, { isGuess }]) => !isGuess)
    return new Map(seen.map(([uuid, { of }]) => [uuid, numberIn(of.highest, uuid)]))
  }

  /** Why the replica must not be used. `undefined`: it has not diverged, as far as is known. */
  get problem(): string | undefined {
    if (this.#extra.size === 0) return undefined
    const all = [...this.#extra]
    const named = all.slice(0, 3).map(([uuid, { kept }]) => `${uuid} after number ${kept}`)
    const has = all.every(([, { isGuess }]) => isGuess) ? 'may have' : 'has'
    const then = this.hasReused ? ' Their numbers are used again, so give it a new server id, or restart this process then.' : ''
    return `has diverged: it ${has} transactions that the primary lacks (${named.join(', ')}). Rebuild it as a replica.${then}`
  }

  /** Takes in the replica's next answer. */
  enter(seen: GtidSnapshot): void {
    const hasRestarted = seen.incarnation !== this.seen.incarnation
    if (hasRestarted || seen.role !== this.seen.role || hasLostGtids(this.seen, seen)) this.#distrust([], seen)
    this.seen = seen
    this.#pending ??= seen
    for (const [uuid, { kept, of, isGuess }] of this.#extra) {
      const { applied, highest } = seen.executed
      const hasLost = numberIn(highest, uuid) <= kept || (hasRestarted && numberIn(applied, uuid) < numberIn(of.applied, uuid))
      if (hasLost || (isGuess && hasRestarted)) this.#extra.delete(uuid)
    }
  }

  /** Begins the comparison with a new primary. */
  begin({ reusedUuids, before }: Term): void {
    const wasCompared = this.#base !== undefined
    this.#distrust(
      reusedUuids.filter(uuid => !wasCompared || before!.executed.own.includes(uuid)),
      this.seen,
    )
  }

  /** Takes in the answer of any server, which may show that it has lost commits of its own. */
  noteLostGtids({ executed: { own, highest }, sentAt }: GtidSnapshot): void {
    for (const [uuid, extra] of this.#extra) {
      if (!own.includes(uuid) || sentAt < extra.at) continue
      extra.isReused ||= numberIn(highest, uuid) < numberIn(extra.of.highest, uuid)
    }
  }

  /** Compares the replica with the primary. `isErrant`: whether an origin has only what was written on the replica itself. */
  compare(term: Term, isErrant: (uuid: string, of: Executed) => boolean): void {
    for (const [uuid, { isReused, of }] of this.#extra) if (!isReused && !term.lacks(of, uuid)) this.#extra.delete(uuid)
    if (this.#pending !== undefined) this.#decide(this.#pending, term, isErrant)
    if (this.#extra.size > 0) this.isTrusted = false
    else if (this.#base !== undefined) this.isTrusted ||= hasAll(this.seen.executed.applied, this.#base)
  }

  #decide(pending: GtidSnapshot, term: Term, isErrant: (uuid: string, of: Executed) => boolean): void {
    const { executed } = pending
    const { first, last, before } = term
    // After the comparison, new numbers of the primary's own origins can only come from the primary.
    const isJudged = (uuid: string) => this.#base === undefined || !term.isOwn(uuid)
    const ahead = [...executed.highest.keys()].filter(
      uuid => term.lacks(executed, uuid) && isJudged(uuid) && !isErrant(uuid, executed),
    )
    if (ahead.length > 0 && last.sentAt < pending.receivedAt) return
    for (const uuid of ahead) this.#noteExtra(uuid, executed, term, false)
    this.#pending = undefined
    // An answer from before the reign proves nothing good: the old primary may have sent more afterwards.
    if (ahead.length === 0 && this.#base === undefined && (before === undefined || pending.sentAt >= first.receivedAt)) {
      for (const uuid of this.#suspect) {
        if (numberIn(executed.highest, uuid) > term.keptOf(uuid)) this.#noteExtra(uuid, executed, term, true)
      }
      this.#base = term.base()
    }
    if (pending === this.seen) return
    this.#pending = this.seen
    this.#decide(this.seen, term, isErrant)
  }

  #noteExtra(uuid: string, of: Executed, term: Term, isGuess: boolean): void {
    if (this.#extra.get(uuid)?.isReused) return
    this.#extra.set(uuid, { kept: term.keptOf(uuid), of, isReused: term.isOwn(uuid), isGuess, at: term.last.sentAt })
  }

  #distrust(suspect: readonly string[], pending: GtidSnapshot): void {
    this.isTrusted = false
    this.#base = undefined
    this.#suspect = suspect
    this.#pending = pending
  }
}

export function hasAll(vector: Vector, needed: Vector): boolean {
  for (const [uuid, number] of needed) if (numberIn(vector, uuid) < number) return false
  return true
}
