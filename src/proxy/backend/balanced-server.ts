import type { Cluster } from '../../core/cluster/cluster.ts'
import { FIRST_TIMELINE_ID } from '../../core/failover/claim.ts'
import { lineageOf, type Observation } from '../../core/position/timeline.ts'
import type { Fence } from '../../core/routing/fence.ts'
import { covers } from '../../core/seam/read-form.ts'
import type { Clock } from '../../core/time/clock.ts'
import { FAR_BEHIND_MS } from '../../core/time/hysteresis.ts'
import { processIdOf } from '../../engines/postgres/driver/driver.ts'
import type { OwnConnection } from '../../engines/postgres/driver/own/own-connection.ts'
import { learnRenumberedIds } from '../../engines/postgres/server/decisions.ts'
import { type InternalQueries, type InternalQuery, identifyServer } from '../../engines/postgres/server/internal-queries.ts'
import { type CheckRow, identityOf, observationOf, type ServerIdentity } from '../../engines/postgres/server/position-query.ts'

/** One of the servers behind a balanced address, known by the proxy's own connection to it. So its position only grows. */
export class BalancedServer {
  readonly connection: OwnConnection
  readonly identity: ServerIdentity
  seen: Observation
  readonly #internalQueries: InternalQueries
  readonly #clock: Clock
  #querying: Promise<void> | undefined
  /** A fence that it did not reach in time, and when. */
  #missed: { readonly fence: Fence; readonly at: number } | undefined

  private constructor(connection: OwnConnection, row: CheckRow, internalQueries: InternalQueries, sentAt: number, clock: Clock) {
    this.connection = connection
    this.identity = identityOf(row)
    this.seen = observationOf(row, this.identity, sentAt, clock.now())
    this.#internalQueries = internalQueries
    this.#clock = clock
  }

  /** Finds out where a new connection leads. If it rejects, close the connection. */
  static async on(connection: OwnConnection, clock: Clock, timeoutMs: number): Promise<BalancedServer> {
    const sentAt = clock.now()
    const query = async (internalQuery: InternalQuery) => (await connection.query<CheckRow>(internalQuery, timeoutMs))[0]
    const { row, internalQueries } = await identifyServer(undefined, query)
    if (row.pid !== processIdOf(connection.client)) throw new Error('it is a pooler')
    return new BalancedServer(connection, row, internalQueries, sentAt, clock)
  }

  /** Why it must serve no read at all. */
  problemIn({ system, timeline }: Cluster): string | undefined {
    const { seen } = this
    if (seen.system !== system) return 'belongs to another cluster'
    if (seen.role !== 'replica') return 'accepts writes'
    return seen.epoch === undefined || lineageOf(seen.system, seen.epoch) === timeline ? undefined : 'follows another timeline'
  }

  /** Asks for the position, unless that query is under way. `isPoll`: also for the stored decisions, which renumber timelines. */
  queryPosition(timeoutMs: number, isPoll = false): Promise<void> {
    const { check, position } = this.#internalQueries
    this.#querying ??= this.#queryPosition(isPoll && this.seen.epoch !== FIRST_TIMELINE_ID ? check : position, timeoutMs).finally(
      () => {
        this.#querying = undefined
      },
    )
    return this.#querying
  }

  /** Whether a read has waited for it in vain lately. Further reads then do not wait. */
  get isSlow(): boolean {
    return this.#missed !== undefined
  }

  get isFarBehind(): boolean {
    return this.#missed !== undefined && this.seen.sentAt - this.#missed.at > FAR_BEHIND_MS
  }

  miss(fence: Fence): void {
    this.#missed ??= { fence, at: this.#clock.now() }
  }

  async #queryPosition(internalQuery: InternalQuery, timeoutMs: number): Promise<void> {
    const sentAt = this.#clock.now()
    const [row] = await this.connection.query<CheckRow>(internalQuery, timeoutMs)
    learnRenumberedIds(this.identity.incarnation, row!.stored)
    const seen = observationOf(row!, this.identity, sentAt, this.#clock.now())
    // A standby without a WAL receiver tells no timeline. What it has proven stays proven.
    this.seen = seen.epoch === undefined ? { ...seen, epoch: this.seen.epoch, applied: this.seen.applied } : seen
    if (this.isFarBehind && this.#isPastMissedFence()) this.#missed = undefined
  }

  /**
   * Whether it has reached the fence that it missed, or has moved to another timeline. An unknown timeline is neither: a
   * restarted standby reports none until it has replayed its local WAL, and its clients must leave meanwhile.
   */
  #isPastMissedFence(): boolean {
    const { seen } = this
    const fence = this.#missed?.fence
    if (fence?.kind !== 'at' || seen.epoch === undefined) return false
    return covers(seen, fence) || fence.lineage !== lineageOf(seen.system, seen.epoch)
  }
}
