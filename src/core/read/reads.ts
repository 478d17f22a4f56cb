/** Runs reads for engines that send with promises. `reading.ts` has the order of a read. */

import type { EngineNode, Lease } from '../engine/engine.ts'
import { FailoverRetry } from '../execution/failover-retry.ts'
import type { Caller } from '../fairness/fair-queue.ts'
import { isReadPool, READ_POOL } from '../fairness/pool-shares.ts'
import { ReadBacklog } from '../fairness/read-backlog.ts'
import type { Node } from '../node/node.ts'
import type { Fence } from '../routing/fence.ts'
import type { Cached } from '../routing/ladder.ts'
import type { Run } from '../routing/read-cost.ts'
import type { CachedResult } from '../seam/cached-result.ts'
import type { ReadAnswer, ReadForm } from '../seam/read-form.ts'
import { type Pass, Reading, type ReadingParts, type WantedRead } from './reading.ts'

/** Runs several reads on one connection, and releases it. Throws a `Reroute` when another node should serve them. */
export type ReadAttempt<L extends Lease, R> = (lease: L, node: Node, fence: Fence) => Promise<R>

/**
 * Sends one read over the connection `lease`, together with the position queries that `form` names. Releases the lease when
 * the read has ended. Rejects with the driver's own error. The engine's `rerouteReasonOf` then decides whether to try another
 * node.
 */
export type SendRead<L extends Lease, R> = (lease: L, node: Node, form: ReadForm, fence?: Fence) => Promise<ReadAnswer<R>>

/** Either a single statement (`send`), or several statements on one connection (`attempt`). */
export interface Read<L extends Lease, R> extends WantedRead {
  readonly send?: SendRead<L, R>
  readonly attempt?: ReadAttempt<L, R>
}

export class Reads<L extends Lease, N extends EngineNode<L>> {
  readonly backlog: ReadBacklog
  readonly #parts: ReadingParts<L, N>

  constructor(parts: ReadingParts<L, N>) {
    this.#parts = parts
    this.backlog = new ReadBacklog(parts.context.clock)
  }

  /** For an engine that calls the halves of the read itself. */
  start(read: WantedRead): Reading<L, N> {
    return new Reading(this.#parts, read)
  }

  /**
   * Runs one read. After a wait or a failure it calls itself with the same `reading`. An `async` loop would make twice as many
   * promises.
   */
  read<R>(read: Read<L, R>, cached?: CachedResult<R>, reading = new Reading(this.#parts, read, cached)): Promise<R> {
    let to: ReturnType<typeof reading.choose>
    try {
      to = reading.choose()
    } catch (error) {
      return this.#retry(read, reading, error)
    }

    if (!(to instanceof Promise)) return this.#send(read, cached, reading, to)
    return to.then(
      () => this.read(read, cached, reading),
      error => this.#retry(read, reading, error),
    )
  }

  /** The read has a destination. Sends it there, and runs the second half. */
  #send<R>(read: Read<L, R>, cached: CachedResult<R> | undefined, reading: Reading<L, N>, to: Pass<L> | Cached): Promise<R> {
    const { options, send, attempt } = read
    let run: Run | undefined
    const accept = (answer: ReadAnswer<R>): R | Promise<R> => {
      run?.end(true)
      const verdict = reading.untilVerdict(answer)
      if (verdict !== undefined) return verdict.then(() => accept(answer))
      return reading.accept(answer) === undefined ? this.read(read, cached, reading) : answer.result
    }
    const fail = (error: unknown) => {
      run?.end(false)
      try {
        reading.fail(error)
      } catch (final) {
        return this.#retry(read, reading, final)
      }
      return this.read(read, cached, reading)
    }

    try {
      if (to.kind === 'cached') return Promise.resolve(accept({ result: cached!.result() }))
    } catch (error) {
      return this.#retry(read, reading, error)
    }

    try {
      if (send === undefined)
        return Promise.resolve(attempt!(to.lease, to.node, to.fence)).then(result => accept({ result }), fail)
      run = reading.beginRun()
      const sending = Promise.resolve(send(to.lease, to.node, to.form, to.fence))
      return (options.isStream ? reading.stream(to, sending) : sending).then(accept, fail)
    } catch (error) {
      return Promise.reject(error).catch(fail)
    }
  }

  /** Runs a read in its turn. */
  run<R>(read: Read<L, R>): Promise<R> {
    const { inFlight, latest, context } = this.#parts
    const inProgress = inFlight.size + latest.waitingCount + context.router.waits.size
    return this.backlog.applies(inProgress) ? this.#runInBacklog(read) : this.#runNow(read)
  }

  /** Transactions and streams may wait for another read, so they must not hold its place. */
  #runInBacklog<R>(read: Read<L, R>): Promise<R> {
    const { mode, isTransaction, options } = read
    if (isTransaction || options.isStream) return this.#runNow(read)

    return this.backlog.run(mode.caller ?? lineOf(read), options.signal, backlogMs => {
      read.backlogMs = backlogMs
      return this.#runNow(read)
    })
  }

  #runNow<R>(read: Read<L, R>): Promise<R> {
    const { failover } = this.#parts
    if (failover.limitMs > 0) read.retry ??= new FailoverRetry(failover)
    return read.mode.wrapRead?.<R>(read, cached => this.read(read, cached)) ?? this.read(read)
  }

  /** Starts a read over on the next primary, with a new fence and without its cached value. Otherwise rejects with `error`. */
  async #retry<R>(read: Read<L, R>, reading: Reading<L, N>, error: unknown): Promise<R> {
    const waiting = reading.startOver(error)
    if (waiting === undefined) return this.read(read)

    await waiting
    // A new primary may still lack what the read has waited for at its start.
    return read.mode.whenReady('read', read.options.signal, () => this.read(read))
  }
}

/** Reads without a session share a line in the backlog only if they wait for the same connections. */
function lineOf({ options: { share }, needs }: WantedRead): Caller {
  return isReadPool(share) ? READ_POOL : (share ?? needs.guarantee)
}
