/**
 * Logs problems for the operator. A problem gets one line when it has lasted for half a minute, and one when it has
 * been over for as long. A problem that comes and goes more quickly gets none. These are the problems:
 *
 * - A server cannot be used.
 * - A replica is far behind.
 * - Readers see old data.
 * - No server takes writes.
 *
 * Stuck replicas, and wrong servers behind a balanced address, are told sooner: they move reads to the primary.
 *
 * All times are measured on this process' own clock. All problems are checked whenever a node has answered or failed
 * to.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { OperatorLog } from '../events/operator-log.ts'
import { isUnfit, type KnownServer } from '../node/known-servers.ts'
import type { Node } from '../node/node.ts'
import type { Guarantee } from '../position/guarantee.ts'
import { isTooOld } from '../routing/pick-replica.ts'
import { FAR_BEHIND_MS, HYSTERESIS_DEFAULTS, Hysteresis } from '../time/hysteresis.ts'
import { refusalOf } from './primaries.ts'
import { effectOfNoPrimary } from './start-checks.ts'

const HELD = `${HYSTERESIS_DEFAULTS.holdMs / 1_000} s`
const STUCK_HOLD_MS = 3_000

interface NodeOutages {
  readonly unusable: Hysteresis
  readonly behind: Hysteresis
}

/** What lag does to reads, in the words of each log line. */
interface LagEffects {
  readonly oneBehind: string
  readonly allBehind: string
  readonly allStuck: string
  readonly over: string
}

const WITH_TOKENS: LagEffects = {
  oneBehind: 'users with newer writes read from other servers, and its remaining readers see stale data',
  allBehind: 'sessions that have written nothing see stale data. With commit wait or latest, the primary serves instead',
  allStuck: 'the primary serves their reads while it has spare capacity, and the other reads see stale data',
  over: 'readers see new data again',
}

/** With commit wait and `latest`, lag costs offload rather than freshness. */
const WITHOUT_TOKENS: LagEffects = {
  oneBehind: 'other servers take the reads that need newer writes',
  allBehind: 'the primary serves nearly every read',
  allStuck: 'the primary serves nearly every read',
  over: 'replicas can serve reads again',
}

export class Outages {
  readonly #cluster: Cluster
  readonly #log: Pick<OperatorLog, 'info' | 'warn'>
  readonly #nodes = new Map<Node, NodeOutages>()
  readonly #unwritable: Hysteresis
  readonly #old = outage(false)
  readonly #stuck = new Hysteresis(0.5, { ...HYSTERESIS_DEFAULTS, holdMs: STUCK_HOLD_MS })
  /** Whether the ladder moves the reads of stuck replicas to the primary. */
  readonly #fallsBack: boolean
  readonly #unfit = new WeakMap<KnownServer, Hysteresis>()
  readonly #effectOfNoPrimary: string
  readonly #usesReplicas: () => boolean
  readonly #lagEffects: LagEffects

  /** Problems that exist now count as logged. */
  constructor(
    cluster: Cluster,
    log: Pick<OperatorLog, 'info' | 'warn'>,
    isRemoteRegion: boolean,
    usesReplicas: () => boolean,
    fallsBack: boolean,
    guarantee: Guarantee | undefined,
  ) {
    this.#lagEffects = guarantee === 'commit-wait' || guarantee === 'latest' ? WITHOUT_TOKENS : WITH_TOKENS
    this.#fallsBack = fallsBack
    this.#usesReplicas = usesReplicas
    this.#effectOfNoPrimary = effectOfNoPrimary(isRemoteRegion)
    this.#cluster = cluster
    this.#log = log
    this.#unwritable = outage(!cluster.writable)
    for (const node of cluster.nodes) this.#outagesOf(node)
  }

  /** Whether a line will be logged soon if nothing changes. */
  get isPending(): boolean {
    if (this.#unwritable.isPending) return true
    return [...this.#nodes.values()].some(({ unusable, behind }) => unusable.isPending || behind.isPending)
  }

  /** No node was polled for a time, as in a frozen process. Lag before and after that time does not show that it has lasted. */
  resume(): void {
    this.#old.skip()
    this.#stuck.skip()
    for (const { behind } of this.#nodes.values()) behind.skip()
  }

  /** Logs problems that have begun or ended. Call it when `node` has answered, or failed to. */
  update(node: Node, now: number): void {
    this.#updateWrites(now)
    this.#updateReaders(now)
    if (!this.#cluster.nodes.includes(node)) {
      this.#nodes.delete(node)
      return
    }
    const { unusable, behind } = this.#outagesOf(node)
    this.#updateUsability(node, unusable, now)
    this.#updateLag(node, behind, now)
    if (node.balanced) for (const server of node.servers.present(now)) this.#updateBalancedServer(node, server, now)
  }

  /** The problems of one node. A new node that is not usable causes no log line: `addNode` has warned of it. */
  #outagesOf(node: Node): NodeOutages {
    return this.#nodes.getOrInsertComputed(node, () => ({
      unusable: outage(!node.usable),
      behind: new Hysteresis(FAR_BEHIND_MS),
    }))
  }

  #updateWrites(now: number): void {
    const { primary, writable } = this.#cluster
    if (!this.#unwritable.update(Number(!writable), now)) return
    if (writable) this.#log.info(`writes work again${primary === undefined ? '' : `: ${primary.id} is the primary`}`)
    else {
      const reason = primary === undefined ? '' : ` Last known problem of ${primary.id}: ${primary.problem?.reason}`
      this.#log.warn(
        `no server has taken writes for ${HELD}: ${this.#effectOfNoPrimary}. Check the network first: the primary may be healthy. If it is down, start it, or promote a standby.${reason}`,
      )
    }
  }

  /** Checks whether readers who have written nothing see old data. That happens only when every replica is far behind. */
  #updateReaders(now: number): void {
    const replicas = this.#cluster.nodes.filter(({ role, usable }) => usable && role === 'replica')
    if (replicas.length === 0 || !this.#cluster.writable || !this.#usesReplicas()) {
      this.#old.skip()
      this.#stuck.skip()
      return
    }

    const { maxLagMs, stuckMs } = this.#cluster.lagLimits
    const areStuck = this.#fallsBack && replicas.every(({ servers }) => servers.behindMs > stuckMs)
    if (!this.#stuck.raised && this.#stuck.update(Number(areStuck), now)) {
      this.#old.set(true)
      this.#log.warn(
        `every replica is stuck, more than ${stuckMs / 1_000} s behind: ${this.#lagEffects.allStuck}. Run tidemark status.`,
      )
    } else if (this.#old.update(Number(areStuck || replicas.every(node => isTooOld(node, maxLagMs, this.#cluster))), now)) {
      this.#stuck.set(false)
      if (!this.#old.raised) this.#log.info(this.#lagEffects.over)
      else
        this.#log.warn(
          `every replica has been more than ${maxLagMs / 1_000} s behind for ${HELD}: ${this.#lagEffects.allBehind}.`,
        )
    }
  }

  /** The line comes at once: when its connections are closed, the server may not be seen again. */
  #updateBalancedServer(node: Node, server: KnownServer, now: number): void {
    const { maxLagMs } = this.#cluster.lagLimits
    const unfit = this.#unfit.getOrInsertComputed(server, () => outage(false))
    if (!isUnfit(server, maxLagMs)) return void unfit.update(0, now)
    const where = server.role === 'primary' ? 'a primary' : `a server that is more than ${maxLagMs / 1_000} s behind`
    if (!unfit.raised)
      this.#log.warn(
        `${node.id} has led to ${where}: Tidemark reconnects to find a better one. Check the servers behind the load balancer.`,
      )
    unfit.set(true)
  }

  #updateUsability(node: Node, unusable: Hysteresis, now: number): void {
    // `primaries.ts` tells of a new primary, and at once of a refused node. The end of a refusal is told here.
    if (node === this.#cluster.primary) unusable.set(false)
    else if (refusalOf(node, this.#cluster) !== undefined) unusable.set(true)
    else if (unusable.update(Number(!node.usable), now)) {
      if (node.usable) this.#log.info(`${node.id} is used again`)
      else {
        this.#log.warn(
          `${node.id} could not be used for ${HELD}: other servers take its reads. Repair it, or remove it. Reason: ${node.problem?.reason}`,
        )
      }
    }
  }

  #updateLag(node: Node, behind: Hysteresis, now: number): void {
    // Without a primary, the age of its last known position grows for every node.
    if (!node.usable || node.role !== 'replica' || node.balanced || !this.#cluster.writable) behind.skip()
    else if (behind.update(stalenessOf(node, this.#cluster, now), now)) {
      if (behind.raised) this.#warnOfLag(node)
      else this.#log.info(`${node.id} has caught up again`)
    }
  }

  #warnOfLag(node: Node): void {
    const { timeline, primary } = this.#cluster
    const how =
      node.position.timeline !== timeline
        ? `has not been seen to follow the primary ${primary?.id}`
        : `has been more than ${FAR_BEHIND_MS / 1_000} s behind`
    const effect = this.#usesReplicas() ? this.#lagEffects.oneBehind : 'no read is affected while replicas are switched off'
    this.#log.warn(
      `${node.id} ${how} for ${HELD}: ${effect}. ` +
        'Look for paused replay, a long query on it, or a broken connection to its primary.',
    )
  }
}

function outage(raised: boolean): Hysteresis {
  return new Hysteresis(0.5, { ...HYSTERESIS_DEFAULTS, raised })
}

/**
 * How far a node is behind the primary, in milliseconds. 0 if the node has every known write. (While nothing is
 * written, the primary's last position grows old, but no node is late.)
 */
function stalenessOf(node: Node, cluster: Cluster, now: number): number {
  if (node.position.timeline !== cluster.timeline) return Number.POSITIVE_INFINITY
  if (!cluster.isBehind(node)) return 0
  return cluster.stalenessMs(node, now) ?? Number.POSITIVE_INFINITY
}
