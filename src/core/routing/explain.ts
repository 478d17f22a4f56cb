/**
 * Explains in words where a read would go now, and why. It sends nothing to any server and changes nothing: it
 * tries each rung against the router's present knowledge of the cluster.
 */

import type { Node } from '../node/node.js'
import { Position } from '../position/position.js'
import { readablePosition } from '../position/readable-position.js'
import { entriesOf, type Fence, opens } from './fence.js'
import type { Ladder, Step } from './ladder.js'
import { usesPrimary } from './primary.js'
import type { Router } from './router.js'
import { type ReadRequest, Walk } from './walk.js'

export interface Explanation {
  /** The result in one sentence: which server would serve the read, or the error. */
  readonly answer: string
  /** What a server must have applied to serve this read. */
  readonly needs: string
  /** What each rung would do, up to the one that ends the search. */
  readonly steps: readonly { readonly rung: string; readonly says: string }[]
}

/** Explains where a read with this fence would go on this ladder. */
export function explainRead(router: Router, ladder: Ladder, fence: Fence): Explanation {
  const request: ReadRequest = { fence, ladder, guarantee: 'read-your-writes' }
  const steps: { rung: string; says: string }[] = []
  let answer: string | undefined
  for (const rung of ladder) {
    const step = rung.step(router.situation(request))
    if (step?.kind === 'node' && router.moves.insteadOfStuck(new Walk(request), rung, step) !== undefined) {
      steps.push({ rung: rung.name, says: `finds only ${step.id}, which is stuck, and the primary has a free slot` })
      answer = answerOf(router.cluster.primary, true)
      break
    }
    const isServed = step?.kind === 'node' && !(rung.isAnyWay === true && step.role === 'primary')
    steps.push({ rung: rung.name, says: `${describeStep(step)}${isServed ? '' : whyNoReplica(router, fence, step)}` })
    answer = answerOf(step, rung.fenced)
    if (answer !== undefined) break
  }

  const lastResort = { ...router.situation(request), isLastResort: true }
  if (ladder.some(rung => usesPrimary(rung) && rung.step({ ...lastResort, hasTurn: rung.hasDefaultLimits })?.kind === 'node'))
    answer ??= 'It would wait for the primary, as a write does.'
  return {
    answer: answer ?? 'No rung of the ladder would serve it. The read would fail with TIDEMARK_NOT_SERVED.',
    needs: describeFence(fence),
    steps,
  }
}

function answerOf(step: Step, fenced: boolean): string | undefined {
  if (step?.kind === 'node') return `${step.id} would serve it${fenced ? '' : ", possibly without the session's own writes"}.`
  if (step?.kind === 'gather') return `The freshest of ${step.size} servers would serve it.`
  if (step?.kind === 'cached') return "The author's own cached value would serve it."
  if (step?.kind === 'refusal') return `The read would fail with ${step.error.code}.`
  return undefined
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
  return node.applied === undefined ? 'at an unknown position' : `at ${readablePosition(`${node.lineage}@${node.applied}`)}`
}

function describeFence(fence: Fence): string {
  if (fence.kind === 'none') return 'Any healthy server may serve it.'
  if (fence.kind === 'at')
    return `It needs a server that has applied ${readablePosition(Position.of(entriesOf(fence)).toString())}.`
  if (fence.kind === 'primary')
    return 'The user may have a write with an unknown position, so the read needs the primary, or a server that has reached the current position of the primary.'
  return `The user has a write at ${readablePosition(fence.position.toString())} that may be lost in a failover (${fence.verdict}). The primary would serve the read, and the outcome would report the possible loss.`
}
