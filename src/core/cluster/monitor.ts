/**
 * Asks each node for its position, again and again. There is one poller for each node, however many reads wait.
 *
 * How soon a node is asked again depends on who needs the answer:
 *
 * - A read waits for a replica: after one round trip, or after a small part of the replication delay if that is more.
 * - The primary has served a read because no replica was known to have the user's write: soon, but only once.
 *   The user often reads again. And a replica that is rarely asked seems slower than it is.
 * - A replica lacks a commit that this process knows of: several times a second, since the user who wrote it will
 *   read soon.
 * - Otherwise: every `pollIntervalMs`.
 *
 * A node that does not answer counts as unreachable. It is still asked again and again, and is used again after its
 * first answer. That only routes: a silent primary still gets the requests that no other server can serve.
 *
 * **All nodes are polled, or none.** After a rest, polling begins only with `start`. A process that polled just the
 * standbys would see a promotion, and miss that the primary was silent. Then the old primary's next answer would make the
 * new one a stray (`succession.ts`), and the writes there would be lost.
 *
 * **A freeze counts as a rest.** A serverless platform stops the process between requests. Meanwhile a gateway may forget
 * the monitor's connections, and a poll's deadline passes. Neither says anything about the server. So the monitor connects
 * anew, and repeats the interrupted poll.
 */

import { publish } from '../events/events.ts'
import { inFlightOn, type Node } from '../node/node.ts'
import type { Observation, Probe } from '../position/timeline.ts'
import type { Clock, Timer } from '../time/clock.ts'
import { measureStandstill } from '../time/measure-standstill.ts'
import type { Cluster } from './cluster.ts'
import { Renewal } from './renewal.ts'
import type { WaitingRoom } from './waiting-room.ts'

export interface MonitorOptions {
  /** The pause between two polls of a node that has caught up, while no read waits. Default 500. */
  readonly pollIntervalMs?: number
  /** A node that has not answered a poll for this long counts as unreachable. Default 1 000. */
  readonly pollTimeoutMs?: number
  /** Called after each poll. If it returns false, the monitor rests until the next `start`. Default: always true. */
  readonly goesOn?: () => boolean
  /** Called for each node when the monitor rests, after that node's last poll. */
  readonly onRest?: (node: Node) => void
  /** Called for a nudge while the monitor rests, and after a freeze. It should call `start`. */
  readonly wake?: () => void
  /** The engine's access to a node, for new connections: see `renewal.ts`. Default: the monitor never asks for one. */
  readonly accessTo?: (node: Node) => { renewProbe?(): void; wake?(polled: Promise<void>): void } | undefined
}

/** Faster polls gain nothing, and only load the server. */
const MIN_PAUSE_MS = 1
const MAX_URGENT_PAUSE_MS = 20
/**
 * While a read waits for a replica, the pause between two polls is this part of the replication delay. The read waits
 * for the whole delay anyway, so it does not notice such a pause.
 */
const PART_OF_LAG = 1 / 32
/** The same after the primary has served a read because no replica was known to have the write. Nobody waits then. */
const PART_OF_LAG_WHEN_MISSED = 1 / 2
/** That pause grows by this many round trips for each further statement in progress. A poll costs as much as several reads. */
const ROUND_TRIPS_PER_STATEMENT = 4
/**
 * The pause between two polls of a replica that lacks a commit. Under a stream of writes, replicas always lack one. So
 * polls at this pace must cost the servers little.
 */
const BEHIND_PAUSE_MS = 100
/**
 * The pause between two polls of a server that cannot be reached, while there is no primary. It is longer than for
 * other servers, because each poll opens a new connection.
 */
const RECONNECT_PAUSE_MS = 400
/**
 * The greatest share by which a process shortens its pauses at random during a failover. All processes see a failover
 * at once. Without this they would all go on asking the servers at the same moments.
 */
const RANDOM_SHARE = 0.5
/**
 * How long `start` waits for a server that did not answer the previous poll either. It waits the full `pollTimeoutMs`
 * for the primary, and when no server has answered.
 */
const KNOWN_SILENCE_MS = 250
/** How often an interrupted poll is repeated. A process that is always overloaded must still notice a dead server. */
const MAX_REPEATS = 2
/** A finer watch would take the ordinary delay of timers for a standstill. */
const MIN_TICK_MS = 100
/** A shorter gap between two polls is taken for load, and not for a freeze. */
const MIN_FREEZE_MS = 3_000

export class Monitor {
  /** Whether {@link stop} was called: the database is closed. */
  isStopped = false
  readonly #pollers: Poller[]
  readonly #context: PollerContext
  #state: 'new' | 'polling' | 'resting' = 'new'
  #refreshing: Promise<void> | undefined
  #nextRefresh: Promise<void> | undefined
  #reconnecting: Promise<unknown> | undefined

  constructor(cluster: Cluster, waitingRoom: WaitingRoom, probe: Probe, clock: Clock, options: MonitorOptions = {}) {
    const context: PollerContext = {
      cluster,
      waitingRoom,
      probe,
      clock,
      pollIntervalMs: options.pollIntervalMs ?? 500,
      pollTimeoutMs: options.pollTimeoutMs ?? 1_000,
      goesOn: () => this.#goesOn(options.goesOn),
      onRest: options.onRest ?? (() => {}),
      wake: options.wake ?? (() => {}),
      accessTo: options.accessTo ?? (() => undefined),
    }

    this.#context = context
    this.#pollers = cluster.nodes.map(node => new Poller(node, context))
    waitingRoom.onNeeded = () => this.nudge()
    cluster.onChange(() => {
      if (this.#state === 'polling' && (cluster.isContested || cluster.numbering?.awaitsPrimary)) this.nudge()
    })
  }

  /** Whether polling has ended until the next {@link start}. */
  get isResting(): boolean {
    return this.#state === 'resting'
  }

  #goesOn(isWanted: MonitorOptions['goesOn']): boolean {
    if (this.#state !== 'resting' && isWanted?.() === false) {
      this.#state = 'resting'
      for (const poller of this.#pollers) poller.cancelNextPoll()
    }
    return this.#state !== 'resting'
  }

  /**
   * Asks every node for its position, and begins to poll. To be called at the start, and after a time in which no node
   * was asked. Resolves when each node has answered or failed. Never rejects.
   *
   * The answer of the configured primary is recorded first, then those of other primaries, then the rest. The first one
   * says which database system this cluster replicates (`system-check.ts`).
   */
  start(): Promise<void> {
    const { cluster, accessTo } = this.#context
    // A server that turns the monitor away may have no connection to spare.
    const waking = this.isResting ? cluster.nodes.filter(node => node.usable && node.health.limitation === undefined) : []

    const polled = this.#pollAll()
    for (const node of waking) accessTo(node)?.wake?.(polled.catch(() => {}))
    return polled
  }

  async #pollAll(): Promise<void> {
    this.#state = 'polling'
    const polls = this.#pollers.map(async poller => ({ poller, answer: await poller.probeAgain() }))
    const answered = await Promise.all(polls)
    const rank = ({ poller, answer }: (typeof answered)[number]) =>
      (poller.node.definesCluster ? 0 : 2) + (answer.seen?.role === 'primary' ? 0 : 1)
    const inOrder = answered.sort((a, b) => rank(a) - rank(b))
    try {
      this.#context.cluster.resume(() => {
        for (const { poller, answer } of inOrder) poller.enter(answer)
      })
    } finally {
      for (const { poller } of inOrder) poller.goOn()
    }
  }

  /**
   * Asks all nodes for their positions soon. To be called when a read waits, a write was committed, or a connection
   * broke. Cheap: several calls cause one position query to each node. Does nothing before {@link start}. While the
   * monitor rests, it calls `wake` instead.
   */
  nudge(): void {
    if (this.#state === 'resting') this.#context.wake()
    else if (this.#state === 'polling') for (const poller of this.#pollers) poller.nudge()
  }

  /**
   * Asks every node for its position. Resolves when each has answered or failed, within the poll's time-out. Every
   * position query is sent after this call, so no answer is older than the call. Never rejects.
   */
  refresh(): Promise<void> {
    if (this.#refreshing === undefined) {
      this.#refreshing = this.#refresh().finally(() => {
        this.#refreshing = undefined
      })
      return this.#refreshing
    }

    // The polls under way may have been sent before the event that the caller wants to hear of. So this call waits for
    // the next ones, and shares them with all calls that come meanwhile.
    this.#nextRefresh ??= this.#refreshing.then(() => {
      this.#nextRefresh = undefined
      return this.refresh()
    })
    return this.#nextRefresh
  }

  /**
   * Asks the nodes that answer once more, on new connections: their addresses may lead to other servers by now. Resolves
   * within the poll's time-out, and never rejects. `undefined`: each was asked like that a moment ago.
   */
  reconnect(): Promise<unknown> | undefined {
    if (this.#reconnecting !== undefined) return this.#reconnecting
    const polls = this.#pollers.flatMap(poller => poller.reconnect() ?? [])
    if (polls.length === 0) return undefined
    this.#reconnecting = Promise.all(polls).finally(() => {
      this.#reconnecting = undefined
    })
    return this.#reconnecting
  }

  /** Like {@link refresh}, but asks only `node`. Several calls that wait for the node's next answer share one poll. */
  async poll(node: Node): Promise<void> {
    await this.#pollers.find(poller => poller.node === node)?.refresh()
  }

  /** The node's answer to the last poll. `undefined`: it gave none. */
  lastAnswerOf(node: Node): Observation | undefined {
    return this.#pollers.find(poller => poller.node === node)?.lastAnswer
  }

  /** Whether a poll of the node is under way, or its last one has failed. */
  awaitsAnswerOf(node: Node): boolean {
    return node.health.unanswered > 0 || this.#pollers.some(poller => poller.node === node && poller.isPolling)
  }

  async #refresh(): Promise<void> {
    await Promise.all(this.#pollers.map(poller => poller.refresh()))
  }

  /** Begins to poll a node that has joined the cluster. Resolves when it has answered or failed once. Never rejects. */
  async add(node: Node): Promise<void> {
    const poller = new Poller(node, this.#context)
    this.#pollers.push(poller)
    await poller.refresh()
  }

  remove(node: Node): void {
    const at = this.#pollers.findIndex(poller => poller.node === node)
    for (const poller of at < 0 ? [] : this.#pollers.splice(at, 1)) poller.stop()
  }

  stop(): void {
    this.isStopped = true
    for (const poller of this.#pollers) poller.stop()
  }
}

interface PollerContext extends Required<MonitorOptions> {
  readonly cluster: Cluster
  readonly waitingRoom: WaitingRoom
  readonly probe: Probe
  readonly clock: Clock
}

/** A node's answer, or why there is none. */
type PollResult =
  { readonly seen: Observation; readonly error?: undefined } | { readonly seen?: undefined; readonly error: unknown }

class Poller {
  readonly node: Node
  lastAnswer: Observation | undefined
  readonly #context: PollerContext
  readonly #renewal: Renewal
  #timer: Timer | undefined
  #dueAt = Number.POSITIVE_INFINITY
  #polling = false
  #poll: Promise<void> | undefined
  #stopped = false
  /** When the last poll began or ended. `undefined`: the node rests. */
  #activeAt: number | undefined

  constructor(node: Node, context: PollerContext) {
    this.node = node
    this.#context = context
    this.#renewal = new Renewal(node, context.cluster, context.clock)
  }

  get isPolling(): boolean {
    return this.#polling
  }

  reconnect(): Promise<void> | undefined {
    const access = this.#context.accessTo(this.node)
    if (access?.renewProbe === undefined || !this.#renewal.takeTurn()) return undefined
    access.renewProbe()
    return this.refresh()
  }

  nudge(): void {
    if (this.#polling || this.#stopped) return
    const { clock } = this.#context
    // The pause also keeps a stream of commits from causing one poll each.
    const pauseMs = this.#pauseMs()
    if (this.#dueAt > clock.now() + pauseMs) this.#schedule(pauseMs)
  }

  /** Lets the node rest, if it waits for its next poll. Otherwise {@link goOn} does that. */
  cancelNextPoll(): void {
    if (this.#dueAt === Number.POSITIVE_INFINITY || this.#stopped) return
    this.#timer?.cancel()
    this.#dueAt = Number.POSITIVE_INFINITY
    this.#rest()
  }

  #rest(): void {
    this.#activeAt = undefined
    this.#context.onRest(this.node)
  }

  /** Whether the last poll is too long ago for a process that has been running. */
  get #wasFrozen(): boolean {
    const { clock, pollIntervalMs, pollTimeoutMs } = this.#context
    const limitMs = Math.max(MIN_FREEZE_MS, 2 * (pollIntervalMs + pollTimeoutMs))
    return this.#activeAt !== undefined && clock.now() - this.#activeAt > limitMs
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  poll(): Promise<void> {
    this.#poll ??= this.probe()
      .then(answer => this.take(answer))
      .finally(() => {
        this.#poll = undefined
      })
    return this.#poll
  }

  /** Polls the node, with a position query that is sent after this call. */
  async refresh(): Promise<void> {
    try {
      await this.#poll
      if (!this.#stopped) await this.poll()
    } catch (error) {
      this.#warn(error)
    }
  }

  /**
   * Waits for the answer to an earlier poll, if one is open. Then asks the node again and returns that answer. The
   * caller must report the answer to the cluster.
   */
  async probeAgain(): Promise<PollResult> {
    while (this.#poll !== undefined) await this.#poll.catch(() => {})
    const { node } = this
    const { cluster, pollTimeoutMs } = this.#context
    const isKnownSilence =
      node.health.unanswered > 0 && node !== cluster.primary && cluster.nodes.some(each => each.health.reachable)
    const answer = this.probe(isKnownSilence ? Math.min(KNOWN_SILENCE_MS, pollTimeoutMs) : pollTimeoutMs)
    this.#poll = answer.then(() => {
      this.#poll = undefined
    })
    return answer
  }

  async probe(timeoutMs = this.#context.pollTimeoutMs, repeats = MAX_REPEATS): Promise<PollResult> {
    this.#timer?.cancel()
    this.#polling = true
    this.node.load.setMissed(false)
    this.#dueAt = Number.POSITIVE_INFINITY
    if (this.#wasFrozen) this.#rest()
    const { clock, accessTo, probe, wake } = this.#context
    const tickMs = Math.max(MIN_TICK_MS, timeoutMs / 10)
    const standstillMs = measureStandstill(clock, tickMs)
    this.#activeAt = clock.now()
    let answer: PollResult
    try {
      const access = accessTo(this.node)
      if (access?.renewProbe !== undefined && this.#renewal.isDue(this.lastAnswer)) access.renewProbe()
      answer = { seen: await probe(this.node.id, timeoutMs) }
    } catch (error) {
      answer = { error }
    }

    // A short standstill may have cost the poll its time. After a long one, even an answer is out of date.
    const wasInterrupted = standstillMs() > (answer.seen === undefined ? 2 * tickMs : timeoutMs + 4 * tickMs)
    if (wasInterrupted && repeats > 0 && !this.#stopped) {
      if (this.#wasFrozen) wake()
      return this.probe(timeoutMs, repeats - 1)
    }

    this.#activeAt = clock.now()
    return answer
  }

  take(answer: PollResult): void {
    try {
      this.enter(answer)
    } finally {
      this.goOn()
    }
  }

  enter({ seen, error }: PollResult): void {
    const { cluster } = this.#context
    this.#polling = false
    this.lastAnswer = seen
    if (this.#stopped) return
    if (seen !== undefined) cluster.observe(this.node, seen)
    else cluster.lose(this.node, { reason: describe(error), cause: error }, true)
  }

  /** Plans the next poll of the node, unless the process is idle. */
  goOn(): void {
    if (this.#stopped) return
    if (this.#context.goesOn()) this.#schedule(this.#pauseMs())
    else this.#rest()
  }

  #pauseMs(): number {
    const { cluster, waitingRoom, pollIntervalMs } = this.#context
    const node = this.node
    // A server was promoted, and the next answer of the old primary decides between them.
    if (cluster.isContested) return Math.min(MAX_URGENT_PAUSE_MS, pollIntervalMs)
    // No server takes writes. So a promotion must be noticed soon.
    if (!cluster.writable) return Math.min(node.health.reachable ? BEHIND_PAUSE_MS : RECONNECT_PAUSE_MS, pollIntervalMs)
    // Earlier answers are of no use if the node cannot serve, or if its answers may not be remembered.
    if (!node.usable || node.balanced) return pollIntervalMs

    const somebodyWaits = waitingRoom.size > 0
    const { role, load } = node
    const { latencyMs } = node.health
    const { lagMs } = node.replay
    if (role === 'replica' && waitingRoom.needs(node))
      return Math.min(MAX_URGENT_PAUSE_MS, Math.max(MIN_PAUSE_MS, latencyMs, lagMs * PART_OF_LAG))
    if (load.isMissed && role === 'replica') {
      // In a busy process some read misses a replica all the time. The polls must not take the requests' time.
      const busyMs = latencyMs * (1 + ROUND_TRIPS_PER_STATEMENT * Math.max(0, inFlightOn(cluster.nodes) - 1))
      return Math.min(BEHIND_PAUSE_MS, pollIntervalMs, Math.max(MIN_PAUSE_MS, busyMs, lagMs * PART_OF_LAG_WHEN_MISSED))
    }

    if (role === 'primary' && cluster.numbering?.awaitsPrimary) return Math.min(MAX_URGENT_PAUSE_MS, pollIntervalMs)
    // No read waits for the primary, and faster polls would slow its writes. But the replicas' delay is measured by its position.
    return somebodyWaits || cluster.isBehind(node) ? Math.min(BEHIND_PAUSE_MS, pollIntervalMs) : pollIntervalMs
  }

  #schedule(pauseMs: number): void {
    const { clock, cluster } = this.#context
    const isUrgent = cluster.isContested || !cluster.writable
    // The pause is never made longer. A nudge would find that it can be shortened, and would draw again.
    const delayMs = isUrgent ? pauseMs * (1 - RANDOM_SHARE * clock.random()) : pauseMs
    this.#timer?.cancel()
    this.#dueAt = clock.now() + delayMs
    this.#timer = clock.setTimer(() => {
      if (this.#wasFrozen) this.#context.wake()
      this.poll().catch(error => this.#warn(error))
    }, delayMs)
  }

  /**
   * Publishes a warning that a poll has thrown an error. A silent node causes none: only a listener to the cluster's
   * changes should. The polling goes on.
   */
  #warn(error: unknown): void {
    publish('tidemark:warning', () => ({
      db: this.#context.cluster.name,
      message: `the poller of ${this.node.id} failed`,
      cause: error,
    }))
  }
}

function describe(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}
