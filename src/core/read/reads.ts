/** Runs reads for engines that send with promises. `reading.ts` has the order of a read. */

import { type OwnValue, readOwn } from '../../modes/caches/own-values.ts'
import { isQuorum } from '../../modes/quorum/quorum.ts'
import type { Session } from '../../modes/sessions/session/session.ts'
import type { EngineNode, Lease } from '../execution/engine.ts'
import { FailoverRetry } from '../execution/failover-retry.ts'
import type { Caller } from '../fairness/fair-queue.ts'
import { isReadPool, READ_POOL } from '../fairness/pool-shares.ts'
import { ReadBacklog } from '../fairness/read-backlog.ts'
import type { Node } from '../node/node.ts'
import { isTokenless } from '../position/guarantee.ts'
import type { Fence } from '../routing/fence.ts'
import type { Run } from '../routing/read-cost.ts'
import type { CachedResult } from '../seam/cached-result.ts'
import type { ReadAnswer, ReadForm } from '../seam/read-form.ts'
import { needsWithoutSession } from '../seam/read-needs.ts'
import type { ReadOptions } from '../seam/read-options.ts'
import { NotServedError } from '../walk/not-served-error.ts'
import { Reading, type ReadingParts, type WantedRead } from './reading.ts'

const WITHOUT_PRIMARY =
  'the primary is not available, so a replica has served a GET that has credentials and no token. Its reads may be stale, and ' +
  "their outcomes say 'eventual'. To make such reads fail instead, give the middleware guarantee: 'latest'"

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
  readonly options: ReadOptions<R>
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
    const { options, send, attempt } = read
    const chooseAgain = () => this.read(read, cached, reading)
    let run: Run | undefined
    const accept = (answer: ReadAnswer<R>): R | Promise<R> => {
      run?.end(true)
      const verdict = reading.untilVerdict(answer)
      if (verdict !== undefined) return verdict.then(() => accept(answer))
      return reading.accept(answer) === undefined ? chooseAgain() : answer.result
    }
    const fail = (error: unknown) => {
      run?.end(false)
      try {
        reading.fail(error)
      } catch (final) {
        return this.#retry(read, reading, final)
      }
      return chooseAgain()
    }

    let to: ReturnType<typeof reading.choose>
    try {
      to = reading.choose()
      if (to instanceof Promise) return to.then(chooseAgain, error => this.#retry(read, reading, error))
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
    return this.backlog.applies(inProgress) ? this.#runInBacklog(read) : this.#runByNeeds(read)
  }

  /** Transactions and streams may wait for another read, so they must not hold its place. */
  #runInBacklog<R>(read: Read<L, R>): Promise<R> {
    const { mode, isTransaction, options } = read
    if (isTransaction || options.isStream) return this.#runByNeeds(read)

    return this.backlog.run(mode.caller ?? lineOf(read), options.signal, backlogMs => {
      read.backlogMs = backlogMs
      return this.#runByNeeds(read)
    })
  }

  /** Runs a read from the session cache, or from any replica while there is no primary, where its needs allow that. */
  #runByNeeds<R>(read: Read<L, R>): Promise<R> {
    const { session, needs } = read
    const { own } = read.options
    const { failover } = this.#parts
    if (failover.limitMs > 0) read.retry ??= new FailoverRetry(failover)

    // No value in the session cache is known to show the commits of others.
    const usesCache = session !== undefined && own !== undefined && !isTokenless(needs.guarantee)
    const reading = usesCache ? this.#readOwn(session, own, read) : this.read(read)
    return needs.fallsBack ? reading.catch(error => this.#fallBack(read, error)) : reading
  }

  /** Starts a read over on the next primary, with a new fence and without its cached value. Otherwise rejects with `error`. */
  async #retry<R>(read: Read<L, R>, reading: Reading<L, N>, error: unknown): Promise<R> {
    const waiting = reading.startOver(error)
    if (waiting === undefined) return this.read(read)

    await waiting
    // A new primary may still lack what the read has waited for at its start.
    return read.mode.whenReady('read', read.options.signal, () => this.read(read))
  }

  #readOwn<R>(session: Session, own: OwnValue<R>, read: Read<L, R>): Promise<R> {
    const { signal, scopes, ladder = session.ladder ?? this.#parts.context.ladder } = read.options
    const isAlone = signal !== undefined || ladder.some(isQuorum)
    const load = async (cached?: CachedResult<R>) => ({ result: await this.read(read, cached), outcome: read.outcome! })
    return readOwn({ session, own, scopes, read: load, signal, isAlone }, this.#parts.context)
  }

  /**
   * Retries a read without a fence while there is no primary (`ReadNeeds.fallsBack`). A full pool is no reason: the primary is
   * healthy, and a plain pool would show no stale rows.
   */
  async #fallBack<R>(read: Read<L, R>, error: unknown): Promise<R> {
    if (!(error instanceof NotServedError) || this.#parts.context.cluster.writable) throw error

    const result = await this.read(Object.assign(read, { needs: needsWithoutSession('eventual') }))
    read.session!.warn(WITHOUT_PRIMARY)
    return result
  }
}

/** Reads without a session share a line in the backlog only if they wait for the same connections. */
function lineOf({ options: { share }, needs }: WantedRead): Caller {
  return isReadPool(share) ? READ_POOL : (share ?? needs.guarantee)
}
