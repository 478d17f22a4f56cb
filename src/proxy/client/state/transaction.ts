/**
 * Under READ COMMITTED each statement has its own snapshot. So while a transaction has only read, each read may run on
 * any server that has all that the transaction has seen.
 *
 * Many drivers send BEGIN before every read, so the proxy answers BEGIN itself. It sends the BEGIN before the first statement
 * that the primary must run, and waits for the answer: if the BEGIN failed, a write behind it would commit alone.
 *
 * **The danger.** `now()` is the time at which the primary got the BEGIN. If that came after a replica's read, a job that
 * reads changes and stores `now()` as its cursor would skip the rows that were committed in between.
 *
 * **The rule.** The primary answers the BEGIN before the first read gets its fence (`start`), so the read sees every commit
 * that its guarantee covers at `now()`. Between statements, that transaction holds no snapshot.
 *
 * **With commit wait** a read must not wait for the primary, which may be far away, and it may miss a commit that is not yet
 * acknowledged in any case. So the BEGIN is sent before the read but not awaited, nor is the COMMIT of a transaction that has only
 * read. `now()` is then later than the first read by at most the time that the BEGIN travels, however long the client works.
 */

import { Bookmark } from '../../../modes/bookmarks/bookmark.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { WireStep } from '../../backend/wire/step.ts'
import * as wire from '../../wire/index.ts'
import { FRONT, HEADER_BYTES, STATUS } from '../../wire/index.ts'
import type { Request } from './request-reader.ts'

const FAIL = "select 'a statement of this transaction has failed before it reached the primary'::pg_catalog.int4"
/** A reload may have changed the default since the reads. After a snapshot, the server refuses another isolation level. */
const AFTER_READS = ';set transaction isolation level read committed;select'
const MAX_MODE_CHARACTERS = 200
/** A client that is this far ahead of the primary waits for it. */
const MAX_BACKGROUND_QUERIES = 1_000

/**
 * - `primary`: the primary's status is the truth. There is no transaction, or it is pinned there.
 * - `deferred`: the primary has run none of its statements. It has at most the BEGIN, from `start`.
 * - `movable`: it is open on the primary, and has only read and made settings there.
 * - `failed`: the client has seen an error that the primary knows nothing of.
 */
type Phase = 'primary' | 'deferred' | 'movable' | 'failed'

export class Transaction {
  phase: Phase = 'primary'
  /** What it has seen, while it can move. */
  bookmark: Bookmark | undefined
  #hasRead = false
  /** Whether the primary has the BEGIN from {@link start}, and {@link handOver} is still to come. */
  #isStarted = false
  /** Whether {@link start} has not waited for the primary. */
  #isInBackground = false
  #begin = ''
  /** Those of the BEGIN, and then those of each SET TRANSACTION that belongs to it. The last of a kind holds. */
  #modes = ''
  /**
   * The Bind of the unnamed portal, if the primary lacks it: a read with a row limit that a replica has served, or a BEGIN or
   * SET TRANSACTION that the proxy has answered. The portal has no more rows, but the client may ask.
   */
  #portal: WireStep | undefined

  /** Whether a transaction is open whose reads may use replicas. */
  get canMove(): boolean {
    return this.phase === 'deferred' || this.phase === 'movable'
  }

  /** Whether it may write later, by what it reads now. */
  get mayWrite(): boolean {
    return this.canMove && !/only(?!.*write)/.test(this.#modes)
  }

  /** Whether {@link handOver} must come before a statement on the primary. */
  get isAhead(): boolean {
    return this.phase === 'deferred' || this.phase === 'failed' || this.#portal !== undefined
  }

  /** Whether only the client has begun it, so that `now()` has no value yet. */
  get lacksStart(): boolean {
    return this.phase === 'deferred' && !this.#isStarted
  }

  /** Whether the primary has no transaction, or one that only keeps the start time. */
  hasNoWorkOn({ status }: ServerConnection): boolean {
    return status === STATUS.idle || (this.#isStarted && status === STATUS.inTransaction)
  }

  /** The status that the client is to see, given the primary's. */
  statusBy(primary: number = STATUS.idle): number {
    return this.phase === 'deferred' ? STATUS.inTransaction : this.phase === 'failed' ? STATUS.failed : primary
  }

  begin(text: string, modes: string): void {
    this.#begin = text
    this.#modes = modes
    this.bookmark = new Bookmark()
    this.#hasRead = false
    this.phase = 'deferred'
  }

  /**
   * Makes a SET TRANSACTION a part of the deferred BEGIN. Returns false if the primary must run it: after a read, PostgreSQL
   * refuses some modes.
   */
  addModes(modes: string): boolean {
    if (this.phase !== 'deferred' || this.#hasRead || this.#modes.length > MAX_MODE_CHARACTERS) return false
    this.#begin += `;set transaction${modes}`
    this.#modes += modes
    return true
  }

  /** Gives the primary the BEGIN, before a read that replaces the unnamed portal. Rejects as {@link handOver} does. */
  async start(primary: ServerConnection, { waits }: { readonly waits: boolean }): Promise<void> {
    const text = this.#begin + AFTER_READS
    this.#portal = undefined
    this.#isInBackground = !waits && primary.takesBackgroundRequest && primary.backgroundQueryCount < MAX_BACKGROUND_QUERIES

    if (this.#isInBackground) primary.queryInBackground(text, STATUS.inTransaction)
    else await primary.query(text)
    this.#isStarted = this.#hasRead = true
  }

  /** Ends the transaction, unless the client must wait for the primary to do so. Returns whether it has ended. */
  endLocally(primary: ServerConnection): boolean {
    if (primary.status !== STATUS.idle) {
      const hasOnlyStart = this.#isInBackground && this.hasNoWorkOn(primary)
      if (!hasOnlyStart || !primary.takesBackgroundRequest) return false
      primary.queryInBackground('commit', STATUS.idle)
    }

    this.leave()
    return true
  }

  /** The proxy has answered the statement of `steps`, which has replaced the unnamed portal unless it was empty. */
  noteAnswered(steps: Request): void {
    const shape = steps.at(-1)?.shape
    if (shape?.tag === 'EMPTY') return
    this.#portal = shape?.modes === undefined ? undefined : steps.findLast(({ type }) => type === FRONT.bind)
  }

  /** A replica has served `request`. */
  noteRead(request: Request): void {
    if (!this.canMove) return
    if (request.some(({ shape }) => shape?.statements.length)) this.#hasRead = true
    if (!request.some(({ type }) => type === FRONT.bind || type === FRONT.query)) return
    this.#portal = request.at(-2)?.isPartial ? request.findLast(({ type }) => type === FRONT.bind) : undefined
  }

  /** The client has seen an error that did not abort a transaction on the primary. `primary`: the status there. */
  fail(primary: number = STATUS.idle): void {
    if (this.statusBy(primary) === STATUS.inTransaction) this.phase = 'failed'
  }

  /** The transaction has ended, or stays on the primary from now on. */
  leave(): void {
    this.phase = 'primary'
    this.#isStarted = false
    this.bookmark = this.#portal = undefined
  }

  /**
   * Brings the primary's transaction to the state that the client knows. Rejects with the server's error if that
   * fails, for example by a cancel request. The client must then see that error, and `request` must not run.
   */
  async handOver(primary: ServerConnection, request: Request): Promise<void> {
    const portal = this.#portal
    this.#portal = undefined
    // If a BEGIN in the background has failed, the connection is closed before this is answered.
    if (this.#isStarted && primary.backgroundQueryCount > 0) await primary.perform([WireStep.hidden(wire.SYNC)])

    if (this.phase === 'failed') {
      // One that the client can only roll back needs none of its modes.
      await primary.query(`${primary.status === STATUS.idle ? 'begin;' : ''}${FAIL}`).catch(error => {
        if (primary.status !== STATUS.failed) throw error
      })
      return this.leave()
    }

    const next = request.find(({ type, portal }) => portal === '' || type === FRONT.query)?.type
    const kept = next === FRONT.bind || next === FRONT.query ? undefined : portal
    const isOfBegin = kept?.shape?.text === this.#begin
    if (this.lacksStart) {
      await (isOfBegin ? primary.perform(emptied(kept)) : primary.query(this.#begin + (this.#hasRead ? AFTER_READS : '')))
    }
    this.phase = 'movable'
    this.#isStarted = false
    if (kept === undefined || isOfBegin) return

    if (kept.shape?.modes === undefined) this.leave()
    await primary.perform(emptied(kept))
  }
}

/** Makes the portal of `bind` again, and reads it to its end. By the unnamed statement: the client may have closed its own. */
function emptied({ name, bytes, prepared }: WireStep): WireStep[] {
  const parse = wire.message(FRONT.parse, prepared!.bytes.subarray(HEADER_BYTES + name!.length))
  const bind = wire.message(FRONT.bind, '\0', bytes.subarray(HEADER_BYTES + 1 + name!.length))
  const others = [bind, wire.execute(''), wire.SYNC].map(each => WireStep.hidden(each))
  return [WireStep.hidden(parse, '', { ...prepared!, bytes: parse }), ...others]
}
