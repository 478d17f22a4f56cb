/** Does the work after a commit: the session remembers the write's position, and the caller waits for the write policy. */

import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import { LOCATE_TIMEOUT_MS, positionOfWriter } from '../../core/engine/position-of-writer.ts'
import { publish } from '../../core/events/events.ts'
import type { Node } from '../../core/node/node.ts'
import { MAX_OFFSET, Position } from '../../core/position/position.ts'
import type { ScopeId } from '../../core/position/scope-id.ts'
import type { WritePolicy } from '../../core/seam/write-policy.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import type { ModeContext } from '../mode-context.ts'
import type { Session } from '../sessions/session/session.ts'
import type { LastWrite } from '../sessions/state/last-write.ts'
import { acknowledge, isReportedAsFailed, throwUnreached } from './acknowledgement.ts'

/** How a commit was sent, and whether the server acknowledged it. */
export interface SentCommit {
  readonly node: Node
  /** On this router's clock. */
  readonly sentAt: number
  /** The timeline that the server wrote. `undefined`: not known. */
  readonly timeline: string | undefined
  readonly acknowledged: boolean
  /** See `Consequences.isPrecaution`. */
  readonly isPending?: boolean | undefined
  readonly isSkimmedRead?: boolean | undefined
}

/** The pause before a server that gave no position is asked again. Milliseconds. */
const RETRY_MS = 50

export class Commits {
  readonly #context: ModeContext<Lease, EngineNode>

  constructor(context: ModeContext<Lease, EngineNode>) {
    this.#context = context
  }

  /**
   * Records a commit. The session remembers its position. This process learns that the primary's log has reached it.
   *
   * If `position` is `undefined`, the server's answer was lost, before the commit or after it. The write may exist.
   * So the session becomes uncertain: it does not know where all its writes are. No position is guessed.
   *
   * If this function returns a promise, the caller must wait for it before it acknowledges the write. Never throws.
   */
  entered(
    session: Session | undefined,
    position: Position | undefined,
    scopes: readonly ScopeId[] | undefined,
    { node, sentAt, timeline, acknowledged, isPending, isSkimmedRead }: SentCommit,
  ): Promise<void> | undefined {
    const { caches, cluster } = this.#context
    if (position !== undefined) this.#advancePrimary(position, sentAt, session)

    // No event for a statement that only read, or failed. Its position is recorded all the same: the statement may have
    // written after all.
    if (position === undefined || (acknowledged && !isSkimmedRead)) {
      publish('tidemark:write', () => ({ db: cluster.name, node: node.id, position: position?.toString() }))
    }

    if (session === undefined) return undefined
    caches.wrote(session.author, position, scopes)
    if (session.user !== undefined) caches.writers.add(session.user, session.root.putOrigins)
    if (position !== undefined) return session.wrote(position, scopes, acknowledged && !isPending)

    session.causal.doubt(timeline, acknowledged)
    session.reportWrite(!isPending)
    if (node.health.refusal !== undefined) return undefined

    const storeNeedsPosition = acknowledged && timeline !== undefined && session.isStored
    return storeNeedsPosition ? this.#retryPosition(session, node, timeline) : undefined
  }

  /** Notes that the primary's log has reached `position`, and has the replicas polled for it. */
  #advancePrimary({ entries }: Position, sentAt: number, session: Session | undefined): void {
    const { cluster, monitor, regions } = this.#context
    for (const { lineage, offset } of entries) cluster.primaryAt(lineage, offset, sentAt)

    // Tidemark's own (`quiet`) sessions read the primary's position, too. Nobody in another region waits for those
    // positions. Announcing each in a row of `tidemark_regions` would move the log, and so ask for the next row.
    const entry = entries[0]
    if (entry !== undefined && session?.quiet !== true) regions?.ownLog.wrote(entry)
    monitor.nudge()
  }

  /**
   * Finds the position of an acknowledged commit whose answer was incomplete, and gives the position to the token
   * store.
   *
   * **The danger.** The server has acknowledged the commit, but its position was lost: the connection broke, or the
   * caller gave up. The session's token can say that a position is missing. The token store cannot: it keeps only
   * positions. It still has an older position of this user, and the user's other devices would trust that.
   *
   * **The solution.** Before the write is acknowledged to the caller, Tidemark asks the server for its position *now*.
   * That position includes every earlier commit.
   *
   * - If the server restarts, Tidemark asks until it answers.
   * - If another timeline has begun, its log includes every write that has survived. This one may not have. So the
   *   store also gets "somewhere in the old log", and the user's other devices are told of the possible loss.
   * - After {@link LOCATE_TIMEOUT_MS} the write is acknowledged all the same. A later answer is still stored. Until
   *   then only this session knows of the write.
   *
   * Never rejects.
   */
  async #retryPosition(session: Session, node: Node, timeline: string): Promise<void> {
    const { clock } = this.#context
    const until = clock.now() + LOCATE_TIMEOUT_MS
    let position: Position | undefined

    await settleWithin(clock, LOCATE_TIMEOUT_MS, async () => {
      while (clock.now() < until) {
        position = await this.#locate(node, timeline).catch(() => undefined)
        if (position?.offsetIn(timeline) !== undefined) return session.wrote(position)
        if (position !== undefined) return session.wrote(position.join(Position.at(timeline, MAX_OFFSET)))
        await new Promise<void>(resolve => clock.setTimer(resolve, RETRY_MS, { keepAlive: true }))
      }
    })

    if (position !== undefined) return
    this.#context.log.once(
      'unstored-write',
      `the token store lacks a write, because ${node.id} did not report its position within ${LOCATE_TIMEOUT_MS} ms. The user's other devices may miss it until the replicas have it`,
    )
  }

  async #locate(node: Node, timeline: string): Promise<Position | undefined> {
    const { cluster, nodes } = this.#context
    const { primary = node } = cluster
    const target = nodes.get(primary)!
    const lease = await target.acquired()

    const expectedTimeline = primary === node && !node.position.executed ? timeline : undefined
    return positionOfWriter(lease, target, this.#context, expectedTimeline)
  }

  /**
   * After a commit, makes the caller wait until the write policy is met. Returns `undefined` when there is no policy,
   * so there is nothing to wait for. Rejects with `NotAppliedError` if the policy is not met in time and asks for an
   * error. `held`: the commit's hold by commit wait, which comes first and ignores `signal`.
   */
  acknowledged(
    sessions: Iterable<Session>,
    position: Position | undefined,
    policy: WritePolicy | undefined,
    signal: AbortSignal | undefined,
    held?: Promise<LastWrite>,
  ): Promise<void> | undefined {
    const note = (write: LastWrite) => {
      for (const session of sessions) session.lastWrite = session.causal.lacksEarlier ? { ...write, lacksEarlier: true } : write
    }

    if (held !== undefined) return held.then(policy ? () => this.acknowledged(sessions, position, policy, signal) : note)

    if (policy !== undefined) {
      this.#context.regions?.notePolicy(policy)
      return acknowledge(policy, position, this.#context, signal).then(write => {
        note(write)
        // The caller may take the write for failed, and put a value without it.
        if (isReportedAsFailed(policy, write)) for (const session of sessions) session.putOrigins.noteRollback()
        throwUnreached(policy, write)
      })
    }

    note({ position: position?.toString(), policy: undefined, acknowledged: position !== undefined, waitedMs: 0 })
    return undefined
  }
}
