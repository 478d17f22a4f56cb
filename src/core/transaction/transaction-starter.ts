/** Chooses the server for a transaction, and takes the connection that the `Transaction` keeps. */

import type { EngineNode, Lease } from '../engine/engine.ts'
import type { Served } from '../events/outcome.ts'
import type { ExecutionContext, NodeLease } from '../execution/execution-context.ts'
import { FailoverRetry } from '../execution/failover-retry.ts'
import type { PrimaryNeed } from '../execution/failover-wait.ts'
import type { PrimaryAccess } from '../execution/primary-access.ts'
import { ladderInUse } from '../read/read-request.ts'
import type { Read, ReadAttempt, Reads } from '../read/reads.ts'
import { isForReplicasOnly } from '../routing/replicas-only.ts'
import { Reroute } from '../routing/reroute.ts'
import type { Mode } from '../seam/mode.ts'
import type { RouteOptions } from '../seam/read-options.ts'
import { untilAborted } from '../time/until-aborted.ts'
import { Transaction, type TransactionContext } from './transaction.ts'
import { confirmPrimary, type KeptLease, keepLease } from './transaction-start.ts'
import type { TransactionLink } from './transaction-steps.ts'

export interface BeginOptions extends RouteOptions {
  /** The transaction only reads, so any node that has the session's writes may run it. Default false. */
  readonly readOnly?: boolean | undefined
  /** @internal Without `readOnly`: whether it must wait for a primary that takes writes. Default `write`. */
  readonly need?: PrimaryNeed | undefined
}

interface StarterParts<L extends Lease, N extends EngineNode<L>> extends TransactionContext<L> {
  readonly context: ExecutionContext<L, N>
  readonly primary: PrimaryAccess<L, N>
  readonly reads: Reads<L, N>
}

export class TransactionStarter<L extends Lease, N extends EngineNode<L>> {
  readonly #parts: StarterParts<L, N>

  constructor(parts: StarterParts<L, N>) {
    this.#parts = parts
  }

  /** See `Executor.begin`. */
  async begin<K extends L>(mode: Mode, options: BeginOptions, link: TransactionLink<L, K>): Promise<Transaction<L, K>> {
    const { context, inFlight } = this.#parts
    const onPrimary = (leased: NodeLease<L>) => new Transaction(this.#parts, link, keepLease(leased, link, inFlight))
    if (!options.readOnly || mode.isPrimaryOnly) return onPrimary(await this.#primaryToWrite(mode, options))

    const needs = mode.needs(options)
    if (needs.primary === 'only') return onPrimary(await this.#primaryToRead(mode, options))

    const attempt: ReadAttempt<L, KeptLease<L, K>> = async (lease, node, fence) => {
      // With several servers behind one address, the server's position would have to be checked inside the transaction.
      // That is too late: the snapshot has been taken by then.
      if (node.balanced && (fence.kind === 'at' || mode.boundsEveryRead)) {
        lease.release()
        throw new Reroute('not-caught-up')
      }

      const connection = keepLease({ lease, node }, link, inFlight)
      const isForFloor = fence.floor === 'blocks' && node === context.cluster.primary && mode.dropsFloorOnSilence
      return isForFloor ? confirmPrimary(connection, this.#parts, options.signal) : connection
    }
    let releaseSlot: (() => void) | undefined
    const routing: RouteOptions = { ...options, onMoved: release => (releaseSlot = release) }
    const { result, outcome } = await this.#route({ mode, needs, options: routing, attempt })

    const read = { mode, needs, options }
    return new Transaction(this.#parts, link, result, {
      outcome,
      read,
      isForReplicasOnly: isForReplicasOnly({ on: options.on, ladder: ladderInUse(read, context) }),
      releaseSlot,
    })
  }

  /** A connection for a read-only transaction. The primary needs no fence, but computing it reports a lost write. */
  #primaryToRead(mode: Mode, { signal, share }: BeginOptions): Promise<NodeLease<L>> {
    const retry = new FailoverRetry(this.#parts.failover)
    const attempt = async (): Promise<NodeLease<L>> => {
      await untilAborted(Promise.resolve(mode.fenceOnPrimary?.(signal)), signal)
      const leased = await this.#parts.primary.acquireOrWait({ need: 'read', retry, signal, mode, share })
      if (leased === undefined) return attempt()
      mode.checkPrimary?.(leased.lease)
      return leased
    }
    return mode.whenReady('read', signal, attempt)
  }

  /** Lets the ladder choose the node. `attempt` takes over the connection. */
  async #route<R>(wanted: Read<L, R>): Promise<Served<R>> {
    const read = { ...wanted, isTransaction: true }
    const result = await read.mode.whenReady('read', read.options.signal, () => this.#parts.reads.run(read))
    return { result, outcome: read.outcome! }
  }

  #primaryToWrite(mode: Mode, { need = 'write', signal, share }: BeginOptions): Promise<NodeLease<L>> {
    const retry = new FailoverRetry(this.#parts.failover)
    const attempt = async (): Promise<NodeLease<L>> => {
      const leased = await this.#parts.primary.acquireOrWait({ need, retry, signal, mode, share })
      if (leased === undefined) return attempt()
      mode.checkPrimary?.(leased.lease)
      return leased
    }
    return mode.whenReady('write', signal, attempt)
  }
}
