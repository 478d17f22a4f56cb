/** Computes the fence of a read with the guarantee `latest`: it must see every commit that was acknowledged before it began. */

import { Position, type PositionEntry } from '../position/position.js'
import { type Fence, NO_FENCE } from '../routing/fence.js'
import type { Ladder, Rung } from '../routing/ladder.js'
import { isReadable } from '../routing/pick-replica.js'
import type { Session } from '../session/session.js'
import type { ScopeId } from '../token/scope.js'
import type { EngineNode, Lease } from './engine.js'
import type { ExecutionContext } from './execution-context.js'
import type { Fences } from './fences.js'
import { LatestQuestions } from './latest-questions.js'

/** What the fence of a read depends on. */
interface LatestRead {
  readonly scopes?: readonly ScopeId[] | undefined
  readonly signal?: AbortSignal | undefined
}

export class LatestFences<L extends Lease, N extends EngineNode<L>> {
  readonly #context: ExecutionContext<L, N>
  readonly #fences: Fences<L, N>
  readonly #questions: LatestQuestions<L, N>

  constructor(context: ExecutionContext<L, N>, fences: Fences<L, N>) {
    this.#context = context
    this.#fences = fences
    this.#questions = new LatestQuestions(context)
  }

  /** Returns the fence, and a promise only if a server must be asked first. Throws as {@link Fences.of} does. */
  of(session: Session | undefined, options: LatestRead, ladder: Ladder): Fence | Promise<Fence> {
    if (session === undefined) return this.#beyond(NO_FENCE, false, ladder)
    // The primary's answer includes the session's writes, also those of unknown position. It may not include the
    // session's reads: a replica can show a commit that the primary has not acknowledged yet.
    const keepsOwn = session.guarantee === 'monotonic-reads'
    const own = this.#fences.of(session, options.scopes, options.signal, !keepsOwn)
    if (own instanceof Promise) return own.then(fence => this.#beyond(fence, keepsOwn, ladder))
    return this.#beyond(own, keepsOwn, ladder)
  }

  /** A position that includes every commit that was acknowledged before this call. `undefined`: not known. Never rejects. */
  async position(): Promise<Position | undefined> {
    const latest = await this.#questions.ask()
    return latest && Position.at(latest.lineage, latest.offset)
  }

  /** Makes the fence `latest`. `own`: the session's fence. `keepsOwn`: a node must satisfy that one as well. */
  #beyond(own: Fence, keepsOwn: boolean, ladder: Ladder): Fence | Promise<Fence> {
    if (own.kind === 'possibly-lost' || (keepsOwn && own.kind === 'primary')) return own
    const { cluster } = this.#context
    if (!cluster.writable) return onPrimary(own, 'no-primary')
    const { known } = this.#questions
    const unasked = onPrimary(own, 'behind')
    if (this.#isInVain(ladder, known === undefined ? NO_FENCE : fenceAt(known, NO_FENCE, false), unasked)) return unasked
    return this.#questions.ask().then(latest => {
      if (latest === undefined) return onPrimary(own, cluster.writable ? 'uncertain' : 'no-primary')
      return own.kind === 'at' && own.lineage !== latest.lineage ? onPrimary(own, 'uncertain') : fenceAt(latest, own, keepsOwn)
    })
  }

  /**
   * Whether the primary's answer would change nothing. It would be `atLeast` or later. If even that fence lets no replica
   * serve, and the same rung decides without a position (`unasked`), the question only costs time.
   */
  #isInVain(ladder: Ladder, atLeast: Fence, unasked: Fence): boolean {
    const rung = this.#endWithoutReplica(ladder, atLeast)
    return rung !== 'replica' && rung === this.#endWithoutReplica(ladder, unasked)
  }

  /** The rung that would decide a read with this fence now. `replica`: a replica may serve it. `undefined`: none decides. */
  #endWithoutReplica(ladder: Ladder, fence: Fence): Rung | 'replica' | undefined {
    const { cluster, router } = this.#context
    const situation = router.situation({ fence, ladder, guarantee: 'latest' })
    for (const rung of ladder) {
      const step = rung.step(situation)
      if (step === undefined || step.kind === 'vain') continue
      if (step === cluster.primary || step.kind === 'refusal' || !rung.fenced) return rung
      // While a read waits for its turn on the primary, a replica may catch up.
      const hasNoReplica = step.kind === 'turn' && !cluster.nodes.some(node => isReadable(node, undefined))
      return hasNoReplica ? rung : 'replica'
    }
    return undefined
  }
}

function fenceAt({ lineage, offset }: PositionEntry, own: Fence, keepsOwn: boolean): Fence {
  const greatest = keepsOwn && own.kind === 'at' && own.offset > offset ? own.offset : offset
  return { kind: 'at', lineage, offset: greatest, isLatest: true, ...(own.lacksAbroad && { lacksAbroad: true }) }
}

/** Only the primary may serve. The session's position stays in the fence, so that a failover during the read is noticed. */
function onPrimary(own: Fence, because: 'behind' | 'no-primary' | 'uncertain'): Fence {
  const position = own.kind === 'at' ? Position.at(own.lineage, own.offset) : own.kind === 'none' ? undefined : own.position
  return {
    kind: 'primary',
    isLatest: true,
    because,
    ...(position && { position }),
    ...(own.lacksAbroad && { lacksAbroad: true }),
  }
}
