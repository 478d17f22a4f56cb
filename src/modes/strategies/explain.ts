/**
 * Explains in words where a read would go now, and why. It sends nothing to any server and changes nothing: it
 * tries each rung against the router's present knowledge of the cluster.
 */

import type { Node } from '../../core/node/node.ts'
import { Position } from '../../core/position/position.ts'
import { readablePosition } from '../../core/position/readable-position.ts'
import { entriesOf, type Fence, opens } from '../../core/routing/fence.ts'
import { type Gather, type Ladder, type Rung, rulesOf, type Situation, type Step } from '../../core/routing/ladder.ts'
import { usesPrimary } from '../../core/routing/primary.ts'
import type { Router } from '../../core/walk/router.ts'
import { type ReadRequest, Walk } from '../../core/walk/walk.ts'

export interface Explanation {
  /** Which server would serve the read, or the error. If that depends on a wait, the answer also says what happens otherwise. */
  readonly answer: string
  /** What a server must have applied to serve this read. */
  readonly needs: string
  /** What each rung would do, up to the one that ends the search. */
  readonly steps: readonly { readonly rung: string; readonly says: string }[]
}

/** What one rung would do. A rung that waits, and then chooses again, has two of these. */
interface Tried {
  readonly rung: Rung
  readonly step: Step
  readonly says: string
  /** Set if this step ends the search. */
  readonly answer: string | undefined
}

/** Explains where a read with this fence would go on this ladder. */
export function explainRead(router: Router, ladder: Ladder, fence: Fence): Explanation {
  const request: ReadRequest = { fence, ladder, guarantee: 'read-your-writes' }
  const tried = tryLadder(router, request)

  const attempts = tried.flatMap(({ rung, step }) => describeAttempt(step, rung, fence) ?? [])
  const last = tried.at(-1)?.answer ?? lastResortOf(router, request)
  return {
    answer: [...attempts, last].join(' Otherwise: '),
    needs: describeFence(fence),
    steps: tried.map(({ rung, says }) => ({ rung: rung.name, says })),
  }
}

/** Goes down the ladder as the router does when every attempt fails. */
function tryLadder(router: Router, request: ReadRequest): Tried[] {
  const tried: Tried[] = []
  let situation = router.situation(request)

  for (const rung of request.ladder) {
    tried.push(tryRung(router, request, rung, situation))

    if (tried.at(-1)?.step?.kind === 'wait') {
      situation = { ...situation, hasWaited: true }
      // A rung such as `fastest()` has other destinations.
      if (rulesOf(rung).isAnyWay === true) tried.push(tryRung(router, request, rung, situation))
    }
    if (tried.at(-1)?.answer !== undefined) break
  }
  return tried
}

function tryRung(router: Router, request: ReadRequest, rung: Rung, situation: Situation): Tried {
  const step = rulesOf(rung).step(situation)
  if (step?.kind === 'node' && router.moves.insteadOfStuck(new Walk(request), rung, step) !== undefined) {
    const says = `finds only ${step.id}, which is stuck, and the primary has a free slot`
    return { rung, step, says, answer: `${router.cluster.primary?.id} would serve it.` }
  }

  const isServed = step?.kind === 'node' && !(rulesOf(rung).isAnyWay === true && step.role === 'primary')
  const says = `${describeStep(step)}${isServed ? '' : whyNoReplica(router, request.fence, step)}`
  const mayGoOn = describeAttempt(step, rung, request.fence) !== undefined
  return { rung, step, says, answer: mayGoOn ? undefined : answerOf(step, rung, situation) }
}

function answerOf(step: Step, rung: Rung, situation: Situation): string | undefined {
  if (step?.kind === 'node') {
    const caveat = rung.fenced ? '' : ", possibly without the session's own writes"
    return `${equalChoices(step, rung, situation).join(' or ')} would serve it${caveat}.`
  }
  if (step?.kind === 'gather') return `The freshest of ${step.size} servers would serve it.`
  if (step?.kind === 'cached') return "The author's own cached value would serve it."
  if (step?.kind === 'refusal') return `The read would fail with ${step.error.code}.`
  return undefined
}

/** Reads take turns among servers that are equally good, so any of these can get the next one. */
function equalChoices(chosen: Node, rung: Rung, situation: Situation): string[] {
  const steps = situation.cluster.nodes.map((_node, turn) => rulesOf(rung).step({ ...situation, turn }))
  const ids = [chosen, ...steps].flatMap(step => (step?.kind === 'node' ? step.id : []))
  return [...new Set(ids)]
}

/** The answer for a read that no rung has served. */
function lastResortOf(router: Router, request: ReadRequest): string {
  const situation = { ...router.situation(request), isLastResort: true, hasWaited: true }
  const reachesPrimary = request.ladder.some(
    rung => usesPrimary(rung) && rulesOf(rung).step({ ...situation, hasTurn: rulesOf(rung).hasDefaultLimits })?.kind === 'node',
  )
  return reachesPrimary
    ? 'It would wait for the primary, as a write does.'
    : 'No rung of the ladder would serve it. The read would fail with TIDEMARK_NOT_SERVED.'
}

/** Describes a step that may or may not end the search. Returns `undefined` for any other step. */
function describeAttempt(step: Step, rung: Rung, fence: Fence): string | undefined {
  if (step?.kind === 'wait') return `It would wait up to ${Math.round(step.budgetMs)} ms for a replica to catch up and serve it.`
  if (step?.kind === 'turn') return `It would wait up to ${step.budgetMs} ms for a slot on the primary.`
  if (step?.kind === 'gather' && rung.fenced && mayLackWrites(step, fence))
    return `The freshest of ${step.size} servers would serve it, if it has the session's writes.`
  return undefined
}

/** A quorum can lack a write that has timed out, or that had another write policy. */
function mayLackWrites({ candidates, size }: Gather, fence: Fence): boolean {
  return fence.kind === 'at' && !candidates.slice(0, size).some(node => node.role === 'primary' || opens(fence, node))
}

function describeStep(step: Step): string {
  if (step === undefined) return 'passes to the next rung'
  if (step.kind === 'node') return `serves from ${step.id}, ${step.role === 'primary' ? 'the primary' : describePosition(step)}`
  if (step.kind === 'wait') return `waits up to ${Math.round(step.budgetMs)} ms for a replica to catch up`
  if (step.kind === 'turn') return `waits up to ${step.budgetMs} ms for a slot on the primary, which is full`
  if (step.kind === 'vain') return 'passes at once, because no replica is expected to catch up in time'
  if (step.kind === 'gather')
    return `queries the positions of ${step.size} of these servers: ${step.candidates.map(node => node.id).join(', ')}`
  return step.kind === 'cached' ? "serves the author's own value" : `ends the read with ${step.error.code}`
}

/** Says why this rung sends the read to no replica. Empty when the rung's own decision (`step`) tells enough. */
function whyNoReplica({ cluster }: Router, fence: Fence, step: Step): string {
  if (step !== undefined && step.kind !== 'wait' && step.kind !== 'node') return ''
  if (fence.kind === 'primary' || fence.kind === 'possibly-lost') return ": no replica can prove that it has the session's writes"
  const replicas = cluster.nodes.filter(node => node.role !== 'primary')
  if (replicas.length === 0) return ': there is no replica'
  const has = (node: Node) => node.usable && opens(fence, node)
  if (step === undefined && replicas.some(has))
    return ": a replica has caught up, but the rung's own conditions are not met (region, limit or cache key)"
  return `: ${replicas.map(node => `${node.id} ${node.usable ? `is ${describePosition(node)}` : `is not used (${node.problem?.reason})`}`).join('; ')}`
}

function describePosition(node: Node): string {
  if (node.balanced) return 'several servers behind one address, checked on each connection'
  return node.position.applied === undefined
    ? 'at an unknown position'
    : `at ${readablePosition(`${node.position.timeline}@${node.position.applied}`)}`
}

function describeFence(fence: Fence): string {
  if (fence.kind === 'none') return 'Any healthy server may serve it.'
  if (fence.kind === 'at')
    return `It needs a server that has applied ${readablePosition(Position.of(entriesOf(fence)).toString())}.`
  if (fence.kind === 'primary')
    return 'The user may have a write with an unknown position, so the read needs the primary, or a server that has reached the current position of the primary.'
  return `The user has a write at ${readablePosition(fence.position.toString())} that may be lost in a failover (${fence.verdict}). The primary would serve the read, and the outcome would report the possible loss.`
}
