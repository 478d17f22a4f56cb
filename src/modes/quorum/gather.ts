/**
 * Chooses the node for a quorum read: a read that asks several nodes for their positions, and runs on the node with
 * the newest one. Each node is asked on a connection of its own. The read is then sent on the same connection, so it
 * reaches the server that gave the answer. `quorum-position.ts` decides which answers count.
 */

import type { Cluster } from '../../core/cluster/cluster.ts'
import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import { publish, type RerouteReason } from '../../core/events/events.ts'
import type { NodeLease } from '../../core/execution/execution-context.ts'
import type { Node } from '../../core/node/node.ts'
import { Position } from '../../core/position/position.ts'
import type { Observation } from '../../core/position/timeline.ts'
import { admits, entriesOf, type Fence, opens } from '../../core/routing/fence.ts'
import type { Gather } from '../../core/routing/ladder.ts'
import { Reroute } from '../../core/routing/reroute.ts'
import type { Clock, Timer } from '../../core/time/clock.ts'
import { type QuorumConnections, StillQueued } from './quorum-connections.ts'
import { proveTimeline, reportedPosition, UnprovenPosition } from './quorum-position.ts'

export interface GatherContext<L extends Lease> {
  readonly cluster: Cluster
  readonly nodes: ReadonlyMap<Node, EngineNode<L>>
  readonly clock: Clock
  readonly connections: Pick<QuorumConnections<L>, 'take' | 'acquire' | 'poll' | 'isOnlyQueued'>
}

type TimedGather = Gather & { readonly timeoutMs: number }

interface Answered<L extends Lease> extends NodeLease<L> {
  readonly seen: Observation
  readonly position: Position
}

/** A quorum could not serve the read. If no later rung does, the error says `why`. */
class NoQuorum extends Reroute {
  override readonly why: string
  constructor(reason: RerouteReason, because: string, cause?: unknown) {
    super(reason, cause)
    this.why = whyNoQuorum(because)
  }
}

export function whyNoQuorum(because: string): string {
  return `a quorum cannot serve it because ${because}`
}

/**
 * Returns the connection to the node with the newest position, among `size` nodes that answered. Throws a `Reroute`,
 * which sends the read on down its ladder, in these cases:
 *
 * - Fewer nodes answer in time. `quorum-connections.ts` decides whether a pool's queue counts.
 * - Some node does not have the timeline that the primary writes now. Positions in different timelines cannot be
 *   compared. Or each of two nodes has GTIDs that the other lacks.
 * - The newest position has not reached the fence: a node may have lost data.
 */
export async function gatherFreshest<L extends Lease>(
  step: TimedGather,
  context: GatherContext<L>,
  signal: AbortSignal | undefined,
): Promise<NodeLease<L>> {
  let answers: Answered<L>[]
  try {
    answers = await queryPositions(step, context, signal)
  } catch (error) {
    if (error instanceof StillQueued) return gatherFreshest(step, context, signal)
    throw error
  }
  publish('tidemark:quorum', () => ({ db: context.cluster.name, size: answers.length }))

  const best = freshest(answers, step.fence, context.cluster)
  for (const answer of answers) if (answer !== best) answer.lease.release()
  if (best === undefined)
    throw new NoQuorum('not-caught-up', 'none of its servers is known to have all the writes that the read needs')
  return best
}

/** Asks `size` nodes for their positions, and one more for each that fails. Releases connections that open too late. */
function queryPositions<L extends Lease>(
  { candidates, size, timeoutMs }: TimedGather,
  context: GatherContext<L>,
  signal: AbortSignal | undefined,
): Promise<Answered<L>[]> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const rest = [...candidates]
    const awaited = new Set<Node>()
    const answers: Answered<L>[] = []
    const errors: unknown[] = []
    const over = new AbortController()

    const fail = (error: unknown) => {
      if (over.signal.aborted) return
      end()
      for (const { lease } of answers) lease.release()
      reject(error)
    }
    const abort = () => fail(signal?.reason)
    const end = () => {
      over.abort('the quorum has ended')
      timer.cancel()
      signal?.removeEventListener('abort', abort)
    }

    const queryNext = (): void => {
      if (over.signal.aborted) return
      const node = rest.shift()
      if (node === undefined) fail(tooFewAnswers('unreachable', size, errors))
      else queryOne(node, timeoutMs, context, over.signal, awaited).then(onAnswer, onError)
    }
    const onAnswer = (answer: Answered<L>) => {
      if (over.signal.aborted) return answer.lease.release()
      answers.push(answer)
      if (answers.length < size) return
      end()
      resolve(answers)
    }
    const onError = (error: unknown) => {
      if (error instanceof StillQueued) return fail(error)
      errors.push(error)
      queryNext()
    }

    const timer = startTimeout(timeoutMs, awaited, context, () => fail(tooFewAnswers('time-out', size, errors)))
    signal?.addEventListener('abort', abort, { once: true })
    for (let i = 0; i < size; i++) queryNext()
  })
}

/** Calls `onLate` after `timeoutMs`, but starts again for as long as the read only queues for connections. */
function startTimeout<L extends Lease>(
  timeoutMs: number,
  awaited: ReadonlySet<Node>,
  { clock, connections }: GatherContext<L>,
  onLate: () => void,
): Timer {
  let timer: Timer
  const start = () => {
    const since = clock.now()
    const onEnd = () => (connections.isOnlyQueued(awaited, since) ? start() : onLate())
    timer = clock.setTimer(onEnd, timeoutMs, { keepAlive: true })
    for (const node of awaited) connections.poll(node)
  }

  start()
  return { cancel: () => timer.cancel() }
}

function tooFewAnswers(reason: 'unreachable' | 'time-out', size: number, errors: readonly unknown[]): NoQuorum {
  const unproven = errors.find(error => error instanceof UnprovenPosition)
  return new NoQuorum(reason, unproven?.message ?? `fewer than ${size} usable servers have answered`, errors.at(-1))
}

/** Keeps `node` in `awaited` until it has answered or failed. */
async function queryOne<L extends Lease>(
  node: Node,
  timeoutMs: number,
  context: GatherContext<L>,
  signal: AbortSignal,
  awaited: Set<Node>,
): Promise<Answered<L>> {
  const target = context.nodes.get(node)!
  awaited.add(node)
  try {
    const lease = context.connections.take(target) ?? (await context.connections.acquire(target, signal))
    return await queryPosition({ node, lease }, target, timeoutMs, context)
  } finally {
    awaited.delete(node)
  }
}

async function queryPosition<L extends Lease>(
  { node, lease }: NodeLease<L>,
  target: EngineNode<L>,
  timeoutMs: number,
  { cluster, clock }: GatherContext<L>,
): Promise<Answered<L>> {
  // A server that accepts the position query and never answers must not keep the connection.
  const cut = clock.setTimer(() => target.cut(lease), timeoutMs, { keepAlive: true })
  try {
    const seen = await target.locate(lease)
    cluster.observe(node, seen)

    const position = reportedPosition(node, seen, cluster) ?? (await proveTimeline(node, seen, cluster, target))
    // An old primary that came back is not in the quorum.
    if (!node.usable) throw new Error(`${node.id} cannot be used`)
    return { node, lease, seen, position }
  } catch (error) {
    lease.release(true)
    throw error
  } finally {
    cut.cancel()
  }
}

function freshest<L extends Lease>(answers: readonly Answered<L>[], fence: Fence, cluster: Cluster): Answered<L> | undefined {
  let best: Answered<L> | undefined
  for (const answer of answers) {
    if (answer.position.offsetIn(cluster.timeline ?? '') === undefined) return undefined
    if (!admits(fence, answer.node)) continue

    const order = best === undefined ? 'after' : answer.position.compare(best.position)
    if (order === 'incomparable') return undefined
    if (order === 'after' || (order === 'equal' && rankOf(answer, cluster) < rankOf(best!, cluster))) best = answer
  }

  return best !== undefined && satisfiesFence(best, fence) ? best : undefined
}

/**
 * Of equally fresh nodes a replica is chosen, to offload the primary. A standby that names no timeline comes last, because a
 * monotonic read would have to run again (`read-form.ts`).
 */
function rankOf({ node, seen }: Answered<Lease>, cluster: Cluster): number {
  if (node === cluster.primary) return 1
  return seen.epoch === undefined && seen.executed === undefined ? 2 : 0
}

function satisfiesFence({ seen, node, position }: Answered<Lease>, fence: Fence): boolean {
  if (fence.kind !== 'at') return true
  if (seen.executed === undefined) return position.includes(Position.of(entriesOf(fence)))
  return seen.incarnation === node.incarnation && opens(fence, node)
}
