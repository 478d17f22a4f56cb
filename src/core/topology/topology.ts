/**
 * Keeps a cluster's picture of its servers current: it connects them, polls them while requests run, and follows whoever
 * chooses the primary.
 *
 * **Read in this order:** this file, `watch.ts`, `membership.ts`, `decisions.ts`.
 */
import type { AuthorityFollower, AuthorityStatus } from '../cluster/authority.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { Monitor } from '../cluster/monitor.ts'
import type { WaitingRoom } from '../cluster/waiting-room.ts'
import { inBackground } from '../context/in-background.ts'
import type { Engine, EngineNode, NodeSpec } from '../engine/engine.ts'
import type { OperatorLog } from '../events/operator-log.ts'
import { SILENT_AFTER } from '../failover/choose-primary.ts'
import type { Node } from '../node/node.ts'
import type { Notices } from '../notices/notices.ts'
import { pollAgainIfSilent } from '../notices/start-checks.ts'
import type { Clock } from '../time/clock.ts'
import { Decisions } from './decisions.ts'
import { followAuthority } from './follow-authority.ts'
import { type MemberRules, Membership } from './membership.ts'
import { Watch } from './watch.ts'

export interface TopologyParts<S extends NodeSpec, N extends EngineNode> extends MemberRules {
  readonly engine: Engine<S, N>
  readonly specs: readonly S[]
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: OperatorLog
  readonly notices: Notices
  readonly waitingRoom: WaitingRoom
  readonly pollIntervalMs: number
  readonly pollTimeoutMs: number
  readonly idleAfterMs: number
  isClosed(): boolean
  /** Whether a statement is running, or waits to be sent. */
  isBusy(): boolean
  /** Called for each server that is no longer polled, because the process is idle. */
  onRest(): void
  /** Called when every server has been polled after an idle period. The first request waits for the result. */
  onResume(): Promise<void> | undefined
}

export class Topology<S extends NodeSpec, N extends EngineNode> {
  /** The engine's access to each node. */
  readonly byNode: Map<Node, N>
  readonly membership: Membership<S, N>
  readonly monitor: Monitor
  readonly watch: Watch
  readonly decisions: Decisions
  readonly #parts: TopologyParts<S, N>
  readonly #authority: AuthorityFollower | undefined

  /** Opens no connection. */
  constructor(parts: TopologyParts<S, N>) {
    const { engine, specs, cluster, clock, pollIntervalMs, pollTimeoutMs } = parts
    const warn = (message: string) => parts.log.warn(message)
    const byNode = new Map(specs.map(spec => [cluster.node(spec.id), engine.connect(spec, cluster)]))
    this.#parts = parts
    this.byNode = byNode
    this.decisions = new Decisions(cluster, byNode, clock, warn)
    this.watch = new Watch({
      clock,
      idleAfterMs: parts.idleAfterMs,
      polledEveryMs: pollIntervalMs + pollTimeoutMs,
      look: () => inBackground(() => this.#resume()),
      isNeeded: () => this.#needsWatch,
    })

    const monitor = this.#createMonitor()
    this.monitor = monitor
    this.membership = new Membership({ ...parts, monitor, byNode, warn })
    this.#authority =
      engine.authority && followAuthority(engine.authority, { cluster, clock, monitor, pollTimeoutMs, warn }, this.membership)
  }

  #createMonitor(): Monitor {
    const { cluster, waitingRoom, clock, pollIntervalMs, pollTimeoutMs, onRest } = this.#parts
    const { byNode, watch } = this
    const probe = (id: string, timeoutMs: number) => inBackground(() => byNode.get(cluster.node(id))!.probe(timeoutMs))
    return new Monitor(cluster, waitingRoom, probe, clock, {
      pollIntervalMs,
      pollTimeoutMs,
      goesOn: () => watch.goesOn(),
      onRest: node => {
        onRest()
        byNode.get(node)?.rest?.()
      },
      wake: () => void watch.begin(),
      accessTo: node => byNode.get(node),
    })
  }

  /** The state of the system that chooses the primary, such as Patroni. `undefined`: Tidemark chooses itself. */
  get authority(): AuthorityStatus | undefined {
    return this.#authority?.status
  }

  /**
   * Polls every server, and asks the authority. Unless `patient`, it polls again while all servers are silent. Resolves to
   * `false` if the database was closed during the polls, as in a short program. The servers' silence means nothing then.
   */
  async start(patient: boolean): Promise<boolean> {
    const { cluster, clock, pollTimeoutMs, isClosed } = this.#parts
    await (patient ? this.#pollAll() : pollAgainIfSilent(() => this.#pollAll(), cluster, clock, pollTimeoutMs))
    if (isClosed()) return false

    await this.membership.mergeTwins()
    await this.#authority?.start()
    return true
  }

  usePrimary(name: string | undefined): void {
    const chosen = name === undefined ? undefined : this.membership.find(name)
    void this.watch.begin()
    if (this.#authority === undefined) this.#parts.cluster.appoint(chosen, true)
    else this.#authority.overrule(chosen)
  }

  stop(): void {
    this.monitor.stop()
    this.#authority?.stop()
  }

  /**
   * Whether this process must go on polling the servers, even without new requests. There are three reasons:
   *
   * - A read waits, or a connection is in use. The connection must be cut when another server becomes the primary.
   * - A problem has just begun or ended, and the operator may have to be told.
   * - The choice of a new primary is not complete.
   */
  get #needsWatch(): boolean {
    const { cluster, waitingRoom, notices, isBusy } = this.#parts
    const isUsed = waitingRoom.size > 0 || isBusy()
    const isChoicePending = cluster.isContested || (this.#authority === undefined && cluster.appointed !== undefined)
    return isUsed || notices.isPending || isChoicePending || this.decisions.isPending
  }

  /** Asks all servers for their state, after this process has not asked them for a while. Never rejects. */
  async #resume(): Promise<void> {
    const { notices, log, isClosed, onResume } = this.#parts
    if (isClosed()) return
    notices.resume()
    try {
      const polled = this.#pollAll()
      await Promise.all([polled, this.#authority?.start(polled.catch(() => {}))])
      if (!isClosed()) await onResume()
    } catch (error) {
      log.warn('could not poll the servers after an idle period', error)
    }
  }

  /** Asks every node for its state. If a server was promoted, asks again until it is clear which one is the primary. */
  async #pollAll(): Promise<void> {
    await this.monitor.start()
    for (let polls = 1; polls < SILENT_AFTER && this.#parts.cluster.isContested; polls++) await this.monitor.refresh()
  }
}
