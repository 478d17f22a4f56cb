/** Checks the nodes when a database starts, and tells the operator what is wrong with them. */

import type { Cluster } from '../cluster/cluster.js'
import type { Clock } from '../support/clock.js'
import { ConfigurationError } from '../support/errors.js'

const TRIES_AT_START = 5

/**
 * Calls `poll` again while no server answers within `timeoutMs`. A server that wakes from sleep misses the first
 * time-out, and so does a process that starts on a busy machine. An error comes sooner, and is not tried again.
 */
export async function pollAgainIfSilent(poll: () => Promise<void>, cluster: Cluster, clock: Clock, timeoutMs: number) {
  for (let tries = 0; tries < TRIES_AT_START; tries++) {
    const polledAt = clock.now()
    await poll()
    if (cluster.nodes.some(node => node.reachable) || clock.now() - polledAt < timeoutMs / 2) return
  }
}

/** For the log: what happens without a primary. `isRemoteRegion`: in another region, where this process never writes. */
export function effectOfNoPrimary(isRemoteRegion: boolean): string {
  return isRemoteRegion ? 'users who have written in that region may wait for their writes' : 'all writes fail'
}

interface LogOptions {
  readonly patient: boolean
  readonly isRemoteRegion: boolean
}

/** Warns of each problem with the nodes. Throws {@link ConfigurationError} when no server can be used, unless `patient`. */
export function logProblems(cluster: Cluster, warn: (message: string) => void, { patient, isRemoteRegion }: LogOptions): void {
  const { dispute, nodes, primary } = cluster
  // One line has said that the primary serves everything.
  if (primary?.refusal !== undefined) return
  const unusable = nodes.filter(node => !node.usable)
  const reasons = unusable.map(node => `${node.id}: ${node.problem?.reason}`)
  // In a dispute the servers work, and the operator has to choose one of them. That is no reason to fail.
  if (unusable.length === nodes.length && !patient && dispute === undefined) {
    throw new ConfigurationError(`no server can be used. ${reasons.join('; ')}`, { cause: unusable[0]?.problem?.cause })
  }
  if (dispute !== undefined) warn(`no server is used as the primary: ${dispute}`)
  for (const reason of reasons) {
    if (dispute === undefined || !reason.includes(dispute)) warn(`skipping ${reason}`)
  }
  if (nodes.length > unusable.length && !nodes.some(node => node.role === 'replica')) {
    warn('no replica can be used: every read goes to the primary')
  }
  if (primary === undefined && dispute === undefined) warn(`no primary is known: ${effectOfNoPrimary(isRemoteRegion)}`)
}
