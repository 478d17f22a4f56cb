/**
 * The connection to a server's `directUrl`, which carries position queries, the entry of commit wait and the checks for
 * migrations past a pooler.
 *
 * **The problem.** An entry belongs to a database session, and a pooler lends each session to many clients. A process behind
 * a pooler therefore has no entry, and holds each write for the whole bound (`modes/commit-wait/in-sync.ts`). Nor can it prepare a
 * query, and planning a check for migrations costs the primary more than running it.
 *
 * **Why a second address is dangerous.** Writes go through the pooler, while fences would come from the `directUrl`. If that
 * led to another server, a fence could lack an acknowledged write, and other processes would not see the entry.
 *
 * **Why this is safe.**
 *
 * 1. The pooled address alone defines the node. The direct connection is used only while it leads to the incarnation and the
 *    database that the monitor finds there. Its check is never recorded, so a wrong server cannot change the node's role.
 * 2. A connection cannot outlive its server's incarnation, so one check is enough. Each use compares the incarnations again,
 *    because the pooler may have been pointed at another server since.
 * 3. Without a checked connection, the work goes through the pooler, exactly as without the option. Work that has failed here
 *    is retried there. All such work can be repeated, and a later position only includes more commits.
 * 4. Switching in either direction needs no coordination. Each answer names its connection, and `InSync` accepts only the
 *    entry's own connection as proof. After a switch, writes wait for every replica for a whole lease, as in a new process.
 *
 * **Known limit.** If the pooler is pointed at a new primary while the old one still accepts writes, fences come from the old
 * one until the next poll. A process that connects directly has the same limit with two primaries.
 */
import type { Node } from '../../../../core/node/node.ts'
import type { Observation } from '../../../../core/position/timeline.ts'
import { describeError } from '../../../../core/support/describe-error.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { keepAliveFor } from '../../../../core/time/keep-alive.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { type Connection, processIdOf, sendAndWait } from '../../driver/driver.ts'
import { breaksConnection } from '../../driver/driver-errors.ts'
import type { OwnConnection } from '../../driver/own/own-connection.ts'
import { isSameIncarnation } from '../../server/answerer.ts'
import type { IdentifiedServer, InternalQuery } from '../../server/internal-queries.ts'
import { identityOf } from '../../server/position-query.ts'
import type { CatalogQuery } from '../../statement/index.ts'
import type { OwnLease } from '../application/lease.ts'
import type { Identify } from '../identify/identifier.ts'
import { queryKept } from '../identify/kept-plan.ts'

/** Work waits at most this long for a login, because a silent address must not delay requests. */
const LOGIN_WAIT_MS = 250
const IDLE_MS = 10_000
const FIRST_RETRY_MS = 1_000
const MAX_RETRY_MS = 10_000

export interface DirectContext {
  readonly node: Node
  readonly clock: Clock
  readonly connectTimeoutMs: number
  /** Opens a new connection to the `directUrl`. Throws if the driver refuses the options. */
  readonly connect: () => OwnConnection
  readonly identify: Identify
  readonly warn: (message: string) => void
}

interface Failure {
  readonly reason: string
  readonly at: number
  readonly retryMs: number
}

type Work<T> = (lease: OwnLease) => Promise<T>

export class DirectConnection {
  /** Why the `directUrl` is not used. Set only if the server has answered through the pooler since the failure. */
  problem: string | undefined
  readonly #context: DirectContext
  /** The node's incarnation, to which all of the following state belongs. */
  #incarnation: string | undefined
  #connection: OwnConnection | undefined
  /** Set once the connection has passed its check. */
  #lease: OwnLease | undefined
  /** Resolves when the login has ended, or has taken too long to wait for. */
  #login: Promise<unknown> | undefined
  #queue: Promise<unknown> = Promise.resolve()
  #failure: Failure | undefined
  #isChecked = false
  #hasServed = false
  #wantedAt = Number.NEGATIVE_INFINITY
  #isClosed = false

  constructor(context: DirectContext) {
    this.#context = context
  }

  /** Runs `work` on the direct connection, within half of `timeoutMs`. If that is impossible or fails, calls `throughPooler`. */
  async run<T>(work: Work<T>, timeoutMs: number, throughPooler: () => Promise<T>): Promise<T> {
    const { clock } = this.#context
    this.#wantedAt = clock.now()
    this.#dropIfOutdated()
    if (this.#lease === undefined && this.#failure === undefined && this.problem === undefined) {
      this.#open()
      await this.#login
    }

    const connection = this.#connection
    const lease = this.#lease
    if (connection === undefined || lease === undefined) return throughPooler()
    try {
      const result = await keepAliveFor(
        clock,
        this.#inTurn(connection, timeoutMs / 2, () => work(lease)),
      )
      if (connection === this.#connection) {
        this.#hasServed = true
        this.#succeeded()
      }
      return result
    } catch (error) {
      // Any connection can break. That says nothing about the address, unless no query has ever worked on it.
      if (connection === this.#connection && !this.#hasServed) this.#failed(error)
      if (connection === this.#connection) this.#drop()
      return throughPooler()
    }
  }

  /**
   * See `CatalogSource.direct`. Leaves the login to {@link polled}, so that a late check cannot reopen the connection of an idle
   * process. A query that the server refuses keeps the connection open, because the entry would end with it.
   */
  async queryKept<R>(text: string, kept: CatalogQuery | string): Promise<readonly R[] | undefined> {
    const { clock, node, connectTimeoutMs } = this.#context
    if (node.role !== 'primary') return undefined

    this.#wantedAt = clock.now()
    this.#dropIfOutdated()
    if (this.#lease === undefined) return undefined

    const unlessBroken = (error: unknown) => (breaksConnection(error) ? Promise.reject(error) : undefined)
    const query = ({ connection }: OwnLease) => queryKept<R>(connection, text, kept).catch(unlessBroken)
    return this.run(query, connectTimeoutMs, async () => undefined)
  }

  /** Call it after each successful poll. Checks each incarnation once, so that a replica's wrong URL shows before a failover. */
  polled({ incarnation, sentAt }: Observation): void {
    const { clock, node } = this.#context
    this.#dropIfOutdated()
    if (this.#lease !== undefined && !this.#isWanted) this.#drop()
    if (incarnation !== this.#incarnation || !node.usable) return

    const failure = this.#failure
    if (failure !== undefined && sentAt > failure.at) this.#report(failure.reason)
    const isNeeded = !this.#isChecked || this.problem !== undefined || (this.#isWanted && node.role === 'primary')
    const isDue = failure === undefined ? isNeeded : clock.now() - failure.at >= failure.retryMs
    if (isDue) this.#open()
  }

  /** Closes the connection, and with it the entry, until it is needed again. */
  rest(): void {
    this.#wantedAt = Number.NEGATIVE_INFINITY
    this.#drop()
  }

  /** Never rejects. The socket does not keep the process alive, which would otherwise end inside `await db.close()`. */
  async close(): Promise<void> {
    this.#isClosed = true
    const closed = this.#drop()
    if (closed !== undefined) await keepAliveFor(this.#context.clock, closed)
  }

  get #isWanted(): boolean {
    return this.#context.clock.now() - this.#wantedAt < IDLE_MS
  }

  /** One piece of work at a time, because a flush may open a transaction. A failure closes the connection. */
  #inTurn<T>(connection: OwnConnection, timeoutMs: number, work: () => Promise<T>): Promise<T> {
    const before = this.#queue
    const result = connection.run(() => before.then(work), timeoutMs)
    this.#queue = result.catch(() => {})
    return result
  }

  #open(): void {
    if (this.#connection !== undefined || this.#isClosed) return
    const { clock, connect } = this.#context
    try {
      const connection = connect()
      this.#connection = connection
      this.#login = settleWithin(clock, LOGIN_WAIT_MS, () => this.#check(connection))
    } catch (error) {
      this.#failed(error)
    }
  }

  async #check(connection: OwnConnection): Promise<void> {
    const { connectTimeoutMs, identify, node } = this.#context
    const client = connection.client as unknown as Connection
    const runQuery = async (query: InternalQuery) => [await sendAndWait(client, query)].flat().at(-1)?.rows[0]
    try {
      const server = await connection.run(() => identify(processIdOf(client), runQuery, true, client), connectTimeoutMs)
      this.#dropIfOutdated()
      if (connection !== this.#connection) return

      const incarnation = checkedIncarnation(server, node)
      this.#isChecked = true
      if (this.#isWanted && !server.row.recovering) {
        const identity = identityOf({ ...server.row, incarnation })
        this.#lease = { connection: client, identity, incarnation, internalQueries: server.internalQueries, pooler: undefined }
      } else {
        this.#succeeded()
        this.#drop()
      }
    } catch (error) {
      if (connection !== this.#connection) return
      this.#failed(error)
      this.#drop()
    }
  }

  #dropIfOutdated(): void {
    const { incarnation } = this.#context.node
    if (this.#lease !== undefined && this.#connection?.isClosed) this.#drop()
    if (incarnation === this.#incarnation) return

    this.#drop()
    this.#incarnation = incarnation
    this.#failure = undefined
    this.#isChecked = false
  }

  #drop(): Promise<void> | undefined {
    // An orderly end would wait for a silent address.
    const closed = this.#connection?.close(this.#lease === undefined ? 0 : undefined)
    this.#connection = undefined
    this.#lease = undefined
    this.#login = undefined
    this.#queue = Promise.resolve()
    this.#hasServed = false
    return closed
  }

  #succeeded(): void {
    this.#failure = undefined
    this.problem = undefined
  }

  #failed(error: unknown): void {
    const retryMs = this.#failure === undefined ? FIRST_RETRY_MS : Math.min(2 * this.#failure.retryMs, MAX_RETRY_MS)
    this.#failure = { reason: describeError(error), at: this.#context.clock.now(), retryMs }
  }

  #report(reason: string): void {
    const { node, warn } = this.#context
    const isNew = this.problem === undefined
    this.problem = reason
    if (!isNew) return

    warn(
      `the directUrl of ${node.id} cannot be used (${reason}). Tidemark uses the server's other address instead, so while ` +
        `${node.id} is the primary, checks for migrations cost it more, and commit wait holds each write for all of commitWaitMs. ` +
        'Check that directUrl reaches this server without a pooler',
    )
  }
}

/**
 * Returns the node's own text for the incarnation, because the direct user may see less or more of it. Throws unless the
 * connection leads straight to the node's server and database.
 */
function checkedIncarnation({ row, isPooled }: IdentifiedServer, { incarnation, views }: Node): string {
  if (isPooled) throw new Error('it leads through a pooler')
  if (incarnation === undefined || !isSameIncarnation(row.incarnation, incarnation)) throw new Error('it leads to another server')

  // `latestByTable` looks up table names on this connection.
  const database = (views.application ?? views.monitor)?.database
  if (row.database !== database) throw new Error(`it opens the database "${row.database}" instead of "${database}"`)
  return incarnation
}
