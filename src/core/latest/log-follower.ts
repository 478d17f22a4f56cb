/**
 * Keeps the marks of tables (`table-marks.ts`) up to date. After each answer of the primary, it reads what the primary has logged
 * since. Marks belong to one timeline and one incarnation of the primary.
 *
 * **Marks never outlast an answer that they have not taken in:** {@link LogFollower.follow} either enters the log or drops them, and
 * reads get the answer only afterwards. So starting and stopping, by any rule, changes only where reads run.
 *
 * By default the log is followed *on demand*: while replication lag keeps reads on the primary, and while that saves the primary
 * more than it costs (`log-budget.ts`). With `latestByTable: true` it is always followed, within the budget for records.
 */

import type { Cluster } from '../cluster/cluster.ts'
import type { EngineNode, LatestAnswer, Lease } from '../engine/engine.ts'
import { type ExpectedPart, LogUnavailable } from '../engine/log-part.ts'
import type { ExecutionContext } from '../execution/execution-context.ts'
import type { Node } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'
import { isNear } from '../routing/fastest.ts'
import type { FencePosition } from '../routing/fence.ts'
import { isReadable } from '../routing/pick-replica.ts'
import { LogBudget } from './log-budget.ts'
import { TableMarks } from './table-marks.ts'

/** The primary's position after an answer. It includes every commit that was acknowledged before the query. */
export interface Latest extends FencePosition {
  readonly incarnation: string
}

interface Followed {
  readonly marks: TableMarks
  /** The last answer that the marks have taken in, and its position. */
  readonly answer: LatestAnswer
  readonly latest: Latest
  /** `undefined`: the next position query is sent without the log. */
  readonly next: ExpectedPart | undefined
}

/** With more unread log than this, the marks begin anew. In bytes, or the engine's units. */
const MAX_BACKLOG = 16n * 1_048_576n
/** On demand, the log is followed for this long after lag has kept a read on the primary. Milliseconds. */
const WANTED_MS = 5_000
/** The log is read this often even while every read goes to the primary, so that no read waits for a long part. Milliseconds. */
const FOLLOW_MS = 250
/** The same while a commit is unread, since all reads need it until then. */
const UNREAD_MS = 25
/** With the option: how long to leave the log alone after it could not be read. Milliseconds. */
const RETRY_MS = 5_000
/** On demand: the same if the server does not offer its log, which is normal. Milliseconds. */
const UNAVAILABLE_MS = 60_000

const OVER_BUDGET =
  'latestByTable: the primary logs too many changes to decode them all. While it does, reads wait for commits to all tables'

export class LogFollower<L extends Lease, N extends EngineNode<L>> {
  /** Why the server does not offer its log, with the remedy. `undefined`: it does, or has not been asked. */
  obstacle: string | undefined
  readonly #context: ExecutionContext<L, N>
  readonly #isOnDemand: boolean
  readonly #budget = new LogBudget(() => leastLagMs(this.#context.cluster))
  #followed: Followed | undefined
  #wantedAt = Number.NEGATIVE_INFINITY
  /** The attempts in a row that have failed. */
  #failures = 0
  #hasExceededBudget = false

  /** `undefined`: the log is never read. Commit wait offloads by other means, so it needs the option. */
  static for<L extends Lease, N extends EngineNode<L>>(context: ExecutionContext<L, N>): LogFollower<L, N> | undefined {
    const { latestByTable, engine, commitWaitMs } = context
    return (latestByTable ?? (engine.readLog !== undefined && commitWaitMs === undefined)) ? new LogFollower(context) : undefined
  }

  private constructor(context: ExecutionContext<L, N>) {
    this.#context = context
    this.#isOnDemand = context.latestByTable === undefined
  }

  /** How often the log should be read while no read asks for the primary's position. Milliseconds. */
  get everyMs(): number {
    return this.#followed?.marks.hasUnread ? UNREAD_MS : FOLLOW_MS
  }

  /** Whether {@link want} could change anything now. */
  get mayBeWanted(): boolean {
    const now = this.#context.clock.now()
    return now - this.#wantedAt > this.everyMs && !this.#budget.isResting(now)
  }

  /** What {@link follow} will read after the next answer. `undefined`: nothing, or it is not to be brought along. */
  get expected(): ExpectedPart | undefined {
    return this.#followed === undefined || this.#isOff() ? undefined : this.#followed.next
  }

  /**
   * Call it when a position query has failed. The expected part may have caused that, so the next one is read by a query of its own.
   * The marks stay, since there was no answer to take in.
   */
  queryFailed(): void {
    this.#followed &&= { ...this.#followed, next: undefined }
  }

  /** Call it when replication lag keeps a read on the primary, or would do so without the marks. */
  want(): void {
    this.#wantedAt = this.#context.clock.now()
  }

  /** Call it when only the marks have let a replica serve a read, which has taken `ms`. */
  noteMoved(ms: number): void {
    this.#budget.saved(ms)
  }

  /** The marks in the log that `latest` belongs to. `undefined`: there are none, so a read needs `latest` itself. */
  marksFor({ lineage, incarnation }: Latest): TableMarks | undefined {
    const followed = this.#followed
    return followed?.latest.lineage === lineage && followed.latest.incarnation === incarnation ? followed.marks : undefined
  }

  /** Takes in the primary's answer. Returns a promise only if the log must be read. One call at a time. Never rejects. */
  follow(primary: Node, answer: LatestAnswer, latest: Latest): Promise<void> | undefined {
    if (this.#isOff()) {
      this.#followed = undefined
      return undefined
    }

    const marks = this.marksFor(latest)
    const hasNoneEnded = answer.ended !== undefined && answer.ended === this.#followed?.answer.ended
    if (marks?.hasUnread === false && hasNoneEnded) return undefined

    const goesOn = marks !== undefined && !marks.isFull && latest.offset - marks.readTo <= MAX_BACKLOG
    return this.#read(primary, answer, latest, goesOn ? this.#followed : undefined).catch(error => this.failed(primary, error))
  }

  #isOff(): boolean {
    const now = this.#context.clock.now()
    return this.#budget.isResting(now) || (this.#isOnDemand && now - this.#wantedAt >= WANTED_MS)
  }

  async #read(primary: Node, answer: LatestAnswer, latest: Latest, before: Followed | undefined): Promise<void> {
    const { clock, engine, nodes, pollTimeoutMs } = this.#context
    if (engine.readLog === undefined) throw new Error('this engine cannot read the log')

    const marks = before?.marks ?? new TableMarks(answer.seen.applied!)
    const request = { from: marks.readTo, isFirst: before === undefined, answer, previous: before?.answer }
    const sentAt = clock.now()
    const part = await engine.readLog(nodes.get(primary)!, request, pollTimeoutMs)
    this.#failures = 0
    this.obstacle = undefined

    const isSame = isSameLog(part.seen, answer.seen)
    if (isSame) marks.enter(part, latest.offset)
    const next = { from: marks.readTo, unlessEnded: marks.hasUnread ? undefined : answer.ended }
    this.#followed = isSame ? { marks, answer, latest, next } : undefined
    this.#charge(part.decoded ?? part.records.length, part.busyMs ?? clock.now() - sentAt)
  }

  #charge(records: number, busyMs: number): void {
    const { clock, warn } = this.#context
    const isExceeded = this.#budget.decoded(records, clock.now())
    if (this.#isOnDemand) this.#budget.spent(busyMs, clock.now())
    else if (isExceeded && !this.#hasExceededBudget) warn(OVER_BUDGET)
    this.#hasExceededBudget ||= isExceeded
  }

  /**
   * The log could not be read, or not in time. Drops the marks and begins a rest, so that nothing is {@link expected}.
   * On demand, a single failure is not logged: it is normal when the primary stops, which has a log line of its own.
   */
  failed(primary: Node, error: unknown): void {
    const { clock, monitor, warn } = this.#context
    this.#followed = undefined
    this.obstacle = error instanceof LogUnavailable ? error.message : undefined
    if (this.#isOnDemand && this.obstacle !== undefined) {
      this.#budget.rest(clock.now(), UNAVAILABLE_MS)
      return
    }

    if (this.#isOnDemand) this.#budget.failed(clock.now())
    else this.#budget.rest(clock.now(), RETRY_MS)
    if (++this.#failures === (this.#isOnDemand ? 2 : 1) && !monitor.isStopped) warn(unread(primary, error))
  }
}

/** The lag of the replica that reads would wait for: a nearby one, if there is any. 0 if there is no replica. */
export function leastLagMs(cluster: Cluster): number {
  const replicas = cluster.nodes.filter(node => isReadable(node, undefined))
  const nearby = replicas.filter(node => isNear(node, cluster))
  const lags = (nearby.length > 0 ? nearby : replicas).map(node => node.replay.lagMs)
  return lags.length === 0 ? 0 : Math.min(...lags)
}

function isSameLog(one: Observation, other: Observation): boolean {
  return one.role === 'primary' && one.incarnation === other.incarnation && one.epoch === other.epoch
}

function unread({ id }: Node, error: unknown): string {
  const reason = error instanceof Error ? error.message : String(error)
  return `latestByTable: the log of ${id} could not be read (${reason}). Until it can, reads wait for commits to all tables`
}
