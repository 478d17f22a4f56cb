/**
 * Finds a server for a lag check of the read pool (`replica-pool.ts`).
 *
 * The router offers only replicas that may serve reads. But a plain pool gets an answer from whichever server its address leads to:
 * the primary behind a balanced address, or a replica that Tidemark skips for its settings. Such a statement reads none of the
 * application's rows, so those servers may answer it, and are asked directly.
 */

import { acquireFrom } from '../../../../core/engine/acquire-from.ts'
import type { EngineNode, Lease } from '../../../../core/engine/engine.ts'
import type { Node } from '../../../../core/node/node.ts'
import { isReadable } from '../../../../core/routing/pick-replica.ts'
import { untilAborted } from '../../../../core/time/until-aborted.ts'
import { NotServedError } from '../../../../core/walk/not-served-error.ts'
import type { ModeContext } from '../../../../modes/mode-context.ts'
import { sideOfNode } from '../../options/side-of-node.ts'

type Context<L extends Lease> = Pick<ModeContext<L, EngineNode<L>>, 'cluster' | 'clock' | 'nodes' | 'monitor' | 'useReplicas'>

export interface LagCheck<L extends Lease, R> {
  readonly signal: AbortSignal | undefined
  /** Runs it as a read that only a replica may serve. */
  route(): Promise<R>
  /** Releases the connection. */
  sendOn(lease: L, node: Node): Promise<R>
}

/** If no server can be reached, rejects with the error of the first that was tried. */
export async function answerLagCheck<L extends Lease, R>(context: Context<L>, check: LagCheck<L, R>): Promise<R> {
  if (context.useReplicas === false) return check.route()

  const now = context.clock.now()
  const nodes = context.cluster.nodes.filter(node => sideOfNode({ node }) === 'replica')
  const routable = nodes.filter(node => isReadable(node, undefined) && !mayLeadToPrimary(node, now))
  if (routable.length === 0) return askInTurn(nodes, context, check)

  try {
    return await check.route()
  } catch (error) {
    if (!(error instanceof NotServedError)) throw error

    // Without a cause, no server has failed: the router has found its choice unfit after connecting.
    const untried = nodes.filter(node => error.cause === undefined || !routable.includes(node))
    return askInTurn(untried, context, check, error.cause)
  }
}

/** The router would close such connections, and count the check as refused if it found no others. */
function mayLeadToPrimary({ balanced, servers }: Node, now: number): boolean {
  return balanced && servers.present(now).some(({ role }) => role === 'primary')
}

async function askInTurn<L extends Lease, R>(
  nodes: readonly Node[],
  context: Context<L>,
  { signal, sendOn }: LagCheck<L, R>,
  earlierError?: unknown,
): Promise<R> {
  let firstError = earlierError

  for (const node of nodes.toSorted((a, b) => rankOf(a) - rankOf(b))) {
    const lease = await connect(node, context, signal).catch(error => {
      signal?.throwIfAborted()
      firstError ??= error
    })
    if (lease !== undefined) return sendOn(lease, node)
  }
  throw firstError
}

/** A replica's answer says more than the primary's, and a silent server would delay the others. */
function rankOf({ health, role }: Node): number {
  if (!health.reachable) return 2
  return role === 'replica' ? 0 : 1
}

/** An open connection to a silent server would wait for good, so such a server must answer a poll first. */
async function connect<L extends Lease>(node: Node, { monitor, nodes }: Context<L>, signal: AbortSignal | undefined): Promise<L> {
  if (!node.health.reachable) await untilAborted(monitor.poll(node), signal)

  const target = nodes.get(node)
  if (node.health.reachable && target !== undefined) return acquireFrom(target, { signal })

  const { reason = 'does not respond', cause } = node.problem ?? {}
  throw cause ?? new NotServedError('a server of the read pool', [`${node.id}: ${reason}`], 0)
}
