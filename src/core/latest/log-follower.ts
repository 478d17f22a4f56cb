/**
 * Keeps the marks of tables (`table-marks.ts`) up to date, for the option `latestByTable`. After each answer of the
 * primary, it reads what the primary has logged since. Marks belong to one timeline and one incarnation of the primary.
 */

import type { EngineNode, LatestAnswer, Lease } from '../execution/engine.js'
import type { ExecutionContext } from '../execution/execution-context.js'
import type { Node } from '../node/node.js'
import type { Observation } from '../position/timeline.js'
import type { FencePosition } from '../routing/fence.js'
import { TableMarks } from './table-marks.js'

/** The primary's position after an answer. It includes every commit that was acknowledged before the query. */
export interface Latest extends FencePosition {
  readonly incarnation: string
}

/** With more unread log than this, the marks begin anew: reads wait while the log is read. In bytes, or the engine's units. */
const MAX_BACKLOG = 1_048_576n
/** How long to leave the log alone after it could not be read. Milliseconds. */
const RETRY_MS = 5_000

export class LogFollower<L extends Lease, N extends EngineNode<L>> {
  readonly #context: ExecutionContext<L, N>
  #followed: { readonly marks: TableMarks; readonly timeline: string; readonly incarnation: string } | undefined
  #ended: string | undefined
  #failedAt: number | undefined

  constructor(context: ExecutionContext<L, N>) {
    this.#context = context
  }

  /** The marks in the log that `latest` belongs to. `undefined`: there are none, so a read needs `latest` itself. */
  marksFor({ lineage, incarnation }: Latest): TableMarks | undefined {
    const followed = this.#followed
    return followed?.timeline === lineage && followed.incarnation === incarnation ? followed.marks : undefined
  }

  /** Reads the log up to `latest`, or as far as the primary can tell. One call at a time. Never rejects. */
  async follow(primary: Node, answer: LatestAnswer, latest: Latest): Promise<void> {
    const { clock, monitor, warn } = this.#context
    if (this.#failedAt !== undefined && clock.now() - this.#failedAt < RETRY_MS) return

    const marks = this.marksFor(latest)
    if (marks !== undefined && marks.readTo >= latest.offset && answer.ended === this.#ended) return

    const goesOn = marks !== undefined && !marks.isFull && latest.offset - marks.readTo <= MAX_BACKLOG
    try {
      await this.#read(primary, answer, latest, goesOn ? marks : undefined)
      this.#ended = answer.ended
      this.#failedAt = undefined
    } catch (error) {
      this.#followed = undefined
      if (this.#failedAt === undefined && !monitor.isStopped) warn(unread(primary, error))
      this.#failedAt = clock.now()
    }
  }

  async #read(primary: Node, answer: LatestAnswer, latest: Latest, known: TableMarks | undefined): Promise<void> {
    const { engine, nodes, pollTimeoutMs } = this.#context
    if (engine.readLog === undefined) throw new Error('this engine cannot read the log')
    const marks = known ?? new TableMarks(answer.seen.applied!)
    const request = { from: marks.readTo, isFirst: known === undefined, answer }
    const part = await engine.readLog(nodes.get(primary)!, request, pollTimeoutMs)
    const isSame = isSameLog(part.seen, answer.seen)
    if (isSame) marks.enter(part)
    this.#followed = isSame ? { marks, timeline: latest.lineage, incarnation: latest.incarnation } : undefined
  }
}

function isSameLog(one: Observation, other: Observation): boolean {
  return one.role === 'primary' && one.incarnation === other.incarnation && one.epoch === other.epoch
}

function unread({ id }: Node, error: unknown): string {
  const reason = error instanceof Error ? error.message : String(error)
  return `latestByTable: the log of ${id} could not be read (${reason}). Until it can, reads wait for commits to all tables`
}
