/**
 * Checks that a replica with every commit also answers one read as the primary would. Its clock may differ (`clock-check.ts`), and it
 * may be ahead (`latest/held-commits.ts`). A read gets these checks only if it uses the time, or the primary holds its commits.
 *
 * They only route. So they leave a read alone that has asked for no guarantee, or that the primary cannot take over.
 */
import type { EngineNode, Lease } from '../engine/engine.ts'
import type { AnsweredRead } from '../latest/held-commits.ts'
import type { Reached } from '../node/clock-skew.ts'
import type { Node } from '../node/node.ts'
import { isForReplicasOnly } from '../routing/replicas-only.ts'
import { Reroute } from '../routing/reroute.ts'
import type { Pass } from '../seam/attempt.ts'
import type { Walk } from '../walk/walk.ts'
import { ClockCheck } from './clock-check.ts'
import type { ReadingParts, WantedRead } from './read-request.ts'

export class SameAnswer<L extends Lease, N extends EngineNode<L>> {
  readonly #parts: ReadingParts<L, N>
  readonly #read: WantedRead
  readonly #clock: ClockCheck | undefined
  /** Set from the sending of a read whose answer must be confirmed, until that begins. */
  #unconfirmed: AnsweredRead | undefined
  #isAhead = false

  /** Create it before the read's position query is sent, if the read uses the time. */
  constructor(parts: ReadingParts<L, N>, read: WantedRead) {
    this.#parts = parts
    this.#read = read
    this.#clock = needsClock(read) ? new ClockCheck(parts.context, read.needs.guarantee === 'latest') : undefined
  }

  /** Returns why another server must serve, or `undefined` if the read may be sent. After a promise, the caller must ask again. */
  beforeSend(walk: Walk, { node, lease }: Pick<Pass<L>, 'node' | 'lease'>): Reroute | Promise<void> | undefined {
    const { context, latest } = this.#parts
    const { needs, options, isTransaction } = this.#read
    this.#unconfirmed = undefined
    this.#isAhead = false
    if (lease.writes !== undefined || node === context.cluster.primary) return undefined
    if (!this.#appliesTo(walk)) return undefined

    // A caller with sockets of its own does not know its server yet, and calls `untilOnTime` later.
    const isCheckedLater = node.balanced && options.serverBehind !== undefined
    const isOnTime = isCheckedLater || (this.#clock?.allows(node, lease) ?? true)
    if (isOnTime !== true) return isOnTime || clockDiffers()
    if (!latest.heldCommits.concerns(needs.guarantee)) return undefined

    // The rows of a stream cannot be taken back.
    if (options.isStream || options.isCursor || latest.heldCommits.isAhead(node)) return aheadOfPrimary()
    if (!isTransaction) this.#unconfirmed = { node, incarnation: lease.incarnation, sentAt: context.clock.now() }
    return undefined
  }

  checksClock(walk: Walk): boolean {
    return this.#clock !== undefined && this.#appliesTo(walk)
  }

  /** Resolves to whether the clock of the connection's server lets it serve. Never rejects. */
  async untilOnTime(walk: Walk, node: Node, connection: Reached): Promise<boolean> {
    return !this.checksClock(walk) || this.#clock!.untilAllowed(node, connection)
  }

  /** Returns a promise if the answer must wait for the primary. It never rejects. */
  afterAnswer(): Promise<void> | undefined {
    const read = this.#unconfirmed
    if (read === undefined) return undefined

    this.#unconfirmed = undefined
    return this.#parts.latest.heldCommits.confirm(read).then(isConfirmed => {
      this.#isAhead = !isConfirmed
    })
  }

  /** Whether the answer must be discarded. */
  get isAhead(): boolean {
    return this.#isAhead
  }

  #appliesTo({ request }: Walk): boolean {
    return this.#read.needs.guarantee !== 'eventual' && this.#parts.context.cluster.writable && !isForReplicasOnly(request)
  }
}

/** PostgreSQL fixes a transaction's time at BEGIN, when its statements are not known yet. */
export function needsClock({ options, isTransaction }: WantedRead): boolean {
  return options.usesClock === true || isTransaction === true
}

export function clockDiffers(): Reroute {
  return new Reroute('not-caught-up', undefined, 'replica-clock')
}

export function aheadOfPrimary(): Reroute {
  return new Reroute('not-caught-up', undefined, 'replica-ahead')
}
