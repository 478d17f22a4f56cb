/** Checks the nodes when a database starts, and tells the operator what is wrong with them. */

import type { Cluster } from '../cluster/cluster.ts'
import type { Node } from '../node/node.ts'
import { ConfigurationError } from '../support/errors.ts'
import type { Clock } from '../time/clock.ts'

const TRIES_AT_START = 5
const NO_CONNECTION_ADVICE = 'Check the host, port, user, password and database in each URL, and that the servers are running.'
const SKIPPED_ADVICE = 'Check its URL, and that the server is running. Tidemark keeps retrying.'
/** Replaces the usual advice for the errors of a server that was reached at its URL, by their code. */
const ADVICE_BY_CODE: ReadonlyMap<unknown, string> = new Map([
  ['40001', 'That is a temporary conflict with replication, and its next check will most likely succeed.'],
  [
    'PUBLIC_KEY_RETRIEVAL_NOT_ALLOWED',
    "Give that option for all servers, as in pool: { serverPublicKey }. A user's first login needs it, and so does a wrong password.",
  ],
])
const ONE_SERVER_ADVICE =
  "Only one server is configured: check that the environment variable for each replica's URL is set, and that it does not repeat the primary's."

/**
 * Calls `poll` again while no server answers within `timeoutMs`. A server that wakes from sleep misses the first
 * time-out, and so does a process that starts on a busy machine. An error comes sooner, and is not tried again.
 */
export async function pollAgainIfSilent(poll: () => Promise<void>, cluster: Cluster, clock: Clock, timeoutMs: number) {
  for (let tries = 0; tries < TRIES_AT_START; tries++) {
    const polledAt = clock.now()
    await poll()
    if (cluster.nodes.some(node => node.health.reachable) || clock.now() - polledAt < timeoutMs / 2) return
  }
}

/** For the log: what happens without a primary. `isRemoteRegion`: in another region, where this process never writes. */
export function effectOfNoPrimary(isRemoteRegion: boolean): string {
  return isRemoteRegion ? 'users who have written in that region may wait for their writes' : 'all writes fail'
}

/** The warning for a node that cannot be used when it is first polled. */
export function skippedNodeWarning(node: Node): string {
  const warning = `skipping ${describeProblem(node)}`
  return failedToConnect(node) ? withAdvice(warning, adviceByCode(node) ?? SKIPPED_ADVICE) : warning
}

function adviceByCode({ problem }: Node): string | undefined {
  return ADVICE_BY_CODE.get((problem?.cause as { readonly code?: unknown } | undefined)?.code)
}

/** A `ConfigurationError` comes from a server that responded, and already includes its own fix. */
function failedToConnect(node: Node): boolean {
  return !node.health.reachable && !(node.problem?.cause instanceof ConfigurationError)
}

function describeProblem(node: Node): string {
  return `${node.id}: ${node.problem?.reason}`
}

/** A driver's message may or may not end with a period. */
function withAdvice(problem: string, advice: string): string {
  return `${problem.replace(/\.$/, '')}. ${advice}`
}

interface LogOptions {
  readonly patient: boolean
  readonly isRemoteRegion: boolean
}

/** Warns of each problem with the nodes. Throws {@link ConfigurationError} when no server can be used, unless `patient`. */
export function logProblems(cluster: Cluster, warn: (message: string) => void, { patient, isRemoteRegion }: LogOptions): void {
  const { dispute, nodes, primary } = cluster
  // One line has said that the primary serves everything.
  if (primary?.health.refusal !== undefined) return

  const unusable = nodes.filter(node => !node.usable)
  // In a dispute the servers work, and the operator has to choose one of them. That is no reason to fail.
  if (unusable.length === nodes.length && !patient && dispute === undefined) {
    const problem = `no server can be used. ${unusable.map(describeProblem).join('; ')}`
    const advice = adviceByCode(unusable[0]!) ?? NO_CONNECTION_ADVICE
    const message = nodes.every(failedToConnect) ? withAdvice(problem, advice) : problem
    throw new ConfigurationError(message, { cause: unusable[0]?.problem?.cause })
  }

  if (dispute !== undefined) warn(`no server is used as the primary: ${dispute}`)
  for (const node of unusable) {
    if (dispute === undefined || !describeProblem(node).includes(dispute)) warn(skippedNodeWarning(node))
  }

  if (nodes.length > unusable.length && !nodes.some(node => node.role === 'replica')) {
    const problem = 'no replica can be used: every read goes to the primary'
    warn(nodes.length === 1 ? withAdvice(problem, ONE_SERVER_ADVICE) : problem)
  }

  if (primary === undefined && dispute === undefined) warn(noPrimaryWarning(nodes, isRemoteRegion))
}

function noPrimaryWarning(nodes: readonly Node[], isRemoteRegion: boolean): string {
  const problem = `no primary is known: ${effectOfNoPrimary(isRemoteRegion)}`
  const declared = nodes.find(node => node.declaredPrimary && node.role === 'replica')
  if (declared === undefined) return problem
  return withAdvice(problem, `${declared.id} is configured as the primary, but that server is a replica. Check its URL.`)
}
