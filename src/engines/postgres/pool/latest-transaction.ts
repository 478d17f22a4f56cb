/**
 * Keeps the guarantee `latest` for each read of a read-only transaction on a replica.
 *
 * The replica had every commit when the transaction began. But the first snapshot is taken only by the first read, and
 * with READ COMMITTED each further read takes another one. On the primary they would show later commits. So the replica
 * must catch up again before each of them. Before the first read the transaction can still move to the primary. After
 * it, the transaction can only wait.
 */
import type { Node } from '../../../core/cluster/node.js'
import type { Executor } from '../../../core/execution/executor.js'
import { NotServedError } from '../../../core/routing/not-served-error.js'
import type { Lease } from '../connections/lease.js'
import type { PostgresNode } from '../connections/postgres-node.js'
import { OWN_TYPES, sendAndWait } from '../driver/driver.js'
import type { Classified } from '../statement/classified.js'

/** How long a read waits for the replica while the transaction can still move, and when it cannot. Milliseconds. */
const MOVABLE_WAIT_MS = 10
const FIXED_WAIT_MS = 10_000

export class LatestTransaction {
  readonly #executor: Executor<Lease, PostgresNode>
  readonly #lease: Lease
  readonly #node: Node
  #hasRead = false
  /** Whether the transaction keeps its first snapshot. `undefined`: the server has not been asked. */
  #keepsSnapshot: boolean | undefined

  constructor(executor: Executor<Lease, PostgresNode>, lease: Lease, node: Node) {
    this.#executor = executor
    this.#lease = lease
    this.#node = node
  }

  /**
   * Waits until the replica may run the statement. Resolves to `false` if the transaction should move to the primary
   * instead. If it cannot move, rejects with {@link NotServedError}.
   */
  async allows({ statement }: Classified, canMove: boolean, signal?: AbortSignal): Promise<boolean> {
    const isRunning = this.#lease.connection.getTransactionStatus?.() === 'T'
    const mayRead = statement.kind === 'read' || statement.kind === 'unknown'
    if (!mayRead || !isRunning || (this.#hasRead && (await this.#isSnapshotKept()))) return true
    const { clock } = this.#executor.context
    const startedAt = clock.now()
    const waitMs = canMove ? MOVABLE_WAIT_MS : FIXED_WAIT_MS
    const hasLatest = await this.#executor.reachesLatest(this.#node, this.#lease, waitMs, signal)
    this.#hasRead ||= hasLatest
    if (hasLatest || canMove) return hasLatest
    const why = `${this.#node.id} runs this read-only transaction, and is not known to have that commit`
    throw new NotServedError('the latest commit', [why], clock.now() - startedAt)
  }

  async #isSnapshotKept(): Promise<boolean> {
    if (this.#keepsSnapshot !== undefined) return this.#keepsSnapshot
    const { rows } = await sendAndWait(this.#lease.connection, { text: 'SHOW transaction_isolation', types: OWN_TYPES })
    this.#keepsSnapshot = rows[0].transaction_isolation === 'repeatable read'
    return this.#keepsSnapshot
  }
}
