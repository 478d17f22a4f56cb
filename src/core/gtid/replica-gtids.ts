/**
 * Decides whether a replica is *trusted*: whether its GTIDs name the same commits as the primary's (`term.ts`).
 *
 * **The danger.** A replica that was ahead at a failover follows the new primary without an error, and goes on showing lost
 * rows. If the lost GTIDs are used again, the replica skips the new commits, and yet reports their GTIDs.
 *
 * **A plain comparison of GTID sets fails.** A healthy replica is often ahead of the primary's last snapshot, because that
 * snapshot is older. And once the primary has used the GTIDs again, the sets show no difference.
 *
 * **The rules.**
 *
 * 1. A replica has *diverged* if it has GTIDs that a *later* snapshot of the primary lacks. It serves nothing.
 * 2. The replica is trusted again when it has lost these GTIDs, or when the primary has got them. The second way is closed
 *    once the server that committed them has lost them: that server will give them to other commits.
 * 3. In each term, a replica's position counts only after it has passed the comparison, and has applied the primary's
 *    inherited GTIDs. So tokens need not name inherited source UUIDs.
 * 4. If the primary has lost GTIDs of its own, a replica with those GTIDs may have the old commits or the new ones. The
 *    replica is trusted only if it was seen without the old ones.
 */
import type { Executed, Vector } from '../position/timeline.ts'
import { type GtidSnapshot, hasLostGtids, numberIn, type Term } from './term.ts'

/** GTIDs of one source UUID that the replica has, and the primary lacked. */
interface Extra {
  /** The primary had the transactions up to this number. */
  readonly kept: bigint
  /** The replica's GTID set at the comparison. */
  readonly of: Executed
  /** Whether the server that committed these GTIDs has lost them, and so gives them to other commits. */
  isReused: boolean
  /** Whether the replica is only suspected of having the lost commits, by rule 4 above. */
  readonly isGuess: boolean
  /** When the primary was seen to lack them. */
  readonly at: number
}

export class ReplicaGtids {
  seen: GtidSnapshot
  /** Whether the replica's GTID set counts in the present term. */
  isTrusted = false
  /** The replica's oldest snapshot that has not been compared with the primary yet. */
  #pending: GtidSnapshot | undefined
  /** The inherited GTIDs that the replica must apply. `undefined`: it has not passed the comparison in this term. */
  #base: Vector | undefined
  /** The source UUIDs whose lost commits may still be on the replica (`Term.reusedUuids`). */
  #suspect: readonly string[] = []
  readonly #extra = new Map<string, Extra>()

  constructor(seen: GtidSnapshot) {
    this.seen = this.#pending = seen
  }

  /** Whether the replica's comparison in this term still waits for a later snapshot. */
  get awaitsPrimary(): boolean {
    return this.#pending !== undefined && this.#base === undefined && this.#extra.size === 0
  }

  /** Whether the replica has commits whose GTIDs name other commits, too. */
  get hasReused(): boolean {
    return [...this.#extra.values()].some(({ isReused }) => isReused)
  }

  /** The replica's GTIDs that the primary was seen to lack. */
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
    const then = this.hasReused
      ? ' Their GTIDs will be reused, so give it a new server ID, or restart this process afterwards.'
      : ''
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

  /** Compares the replica with the primary. `isErrant`: whether a source UUID has only commits made directly on the replica. */
  compare(term: Term, isErrant: (uuid: string, of: Executed) => boolean): void {
    for (const [uuid, { isReused, of }] of this.#extra) if (!isReused && !term.lacks(of, uuid)) this.#extra.delete(uuid)
    if (this.#pending !== undefined) this.#decide(this.#pending, term, isErrant)
    if (this.#extra.size > 0) this.isTrusted = false
    else if (this.#base !== undefined) this.isTrusted ||= hasAll(this.seen.executed.applied, this.#base)
  }

  #decide(pending: GtidSnapshot, term: Term, isErrant: (uuid: string, of: Executed) => boolean): void {
    const { executed } = pending
    const { first, last, before } = term
    // Once the replica has passed, new GTIDs of the primary's own source UUIDs can only come from the primary.
    const isCompared = (uuid: string) => this.#base === undefined || !term.isOwn(uuid)
    const ahead = [...executed.highest.keys()].filter(
      uuid => term.lacks(executed, uuid) && isCompared(uuid) && !isErrant(uuid, executed),
    )
    if (ahead.length > 0 && last.sentAt < pending.receivedAt) return
    for (const uuid of ahead) this.#noteExtra(uuid, executed, term, false)
    this.#pending = undefined
    // A snapshot from before the term cannot clear the replica: the old primary may have sent more commits afterwards.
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
