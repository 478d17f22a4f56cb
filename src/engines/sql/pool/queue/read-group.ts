/**
 * The queued reads of a client without a connection, which share one fence and one trip. `../../send/shared-fence.ts` has the rule.
 *
 * The group takes a connection as a cursor does, for a fence that covers every table. The client does not keep it.
 */
import type { Outcome } from '../../../../core/events/outcome.ts'
import type { Node } from '../../../../core/node/node.ts'
import { ReadCost } from '../../../../core/routing/read-cost.ts'
import type { StatementOptions } from '../../options/query-options.ts'
import { MAX_FOLLOWERS, needsOnlyFence, takesFollowers } from '../../send/shared-fence.ts'
import type { SqlTypes } from '../../statement/sql-types.ts'
import type { Client, Running } from '../client-states/client-state.ts'
import type { ClientStatement, SqlHeldConnection } from '../held-connection.ts'
import type { Queued } from './queued.ts'

export class ReadGroup<T extends SqlTypes> {
  readonly connection: SqlHeldConnection<T>
  readonly #client: Client<T>
  /** The reads that have been sent, and have not had their turn. */
  readonly #members: Queued<T>[] = []
  readonly #primary: Node | undefined
  readonly #timeline: string | undefined
  #outcome: Outcome | undefined

  private constructor(client: Client<T>, connection: SqlHeldConnection<T>) {
    const { cluster } = client.statements.executor
    this.connection = connection
    this.#client = client
    this.#primary = cluster.primary
    this.#timeline = cluster.timeline
    this.#outcome = connection.transaction.reads.outcome
  }

  /** Call it at the turn of `leader`. Resolves when the reads have been sent. `undefined`: no read can follow it. */
  static send<T extends SqlTypes>(client: Client<T>, leader: Queued<T>): Promise<ReadGroup<T>> | undefined {
    const { cluster, context } = client.statements.executor
    if (context.useReplicas === false || !cluster.nodes.every(node => takesFollowers(node, cluster))) return undefined

    // Only reads that are queued by now may share the fence.
    const reads = readsFrom(client, leader)
    if (reads.size < 2) return undefined

    const { scope, options } = reads.get(leader)!
    const costs = reads.values().map(({ classified }) => ReadCost.of(classified.statement))
    const cost = costs.reduce((most, each) => (each.waitMs > most.waitMs ? each : most))
    const routing = { ...client.withBookmark(scope, options), readOnly: true, isCursor: true, cost }

    return client.queue
      .waitFor(signal => client.connectFor(scope, { ...routing, signal }))
      .then(connection => new ReadGroup(client, connection).#sendAll(reads.keys()))
  }

  get isRunning(): boolean {
    return this.#members.length > 0
  }

  #sendAll(reads: Iterable<Queued<T>>): this {
    for (const queued of reads) {
      // On this connection a name may mean another object than expected.
      const statement = queued.prepare(this.#client, this.connection)
      const finish = statement && mayShare(this.#client, statement) ? queued.sendOn(this.connection, statement) : undefined
      if (statement === undefined || finish === undefined) break

      queued.finish = () => this.#serve(queued, statement, finish)
      queued.hasFollowed = true
      this.#members.push(queued)
    }

    if (!this.isRunning) this.connection.release(false)
    return this
  }

  async #serve(queued: Queued<T>, statement: ClientStatement<T>, finish: () => Running<T>): Running<T> {
    const { reads } = this.connection.transaction
    if (this.#outcome !== undefined) reads.routeBy(this.#outcome)
    // Only the first read reports the wait for the server.
    this.#outcome &&= { ...this.#outcome, wait: undefined, waitedMs: 0, reroutes: 0 }

    const running = finish()
    const [answer] = await Promise.allSettled([running])
    this.#members.shift()

    if (answer.status === 'rejected' ? this.#isFinal(statement, answer.reason) : this.#isSameCluster) {
      if (!this.isRunning) this.connection.release(false)
      this.#client.noteRoutedRead(statement, running)
      return await running
    }

    this.#dropRest(queued)
    return await this.#client.runNow(queued.input, queued.values, queued.options)
  }

  /** The core has chosen the server by the primary of that moment. */
  get #isSameCluster(): boolean {
    const { cluster } = this.#client.statements.executor
    const { node } = this.connection.transaction
    return cluster.primary === this.#primary && cluster.timeline === this.#timeline && takesFollowers(node, cluster)
  }

  /** Whether the application would also have got this error for a read that is routed by itself. */
  #isFinal({ classified }: ClientStatement<T>, error: unknown): boolean {
    const { queue, statements, isDiscarded } = this.#client
    if (queue.isCancelled) return true
    if (isDiscarded || !this.#isSameCluster || this.#client.mayWorkOnPrimary(classified, error)) return false
    return statements.executor.replicaErrors.retryFor(error, this.connection.transaction.node) === undefined
  }

  #dropRest(failed: Queued<T>): void {
    const mayStillRun = this.isRunning
    for (const queued of [failed, ...this.#members.splice(0)]) queued.finish = undefined

    if (mayStillRun) this.connection.cut()
    this.connection.release(mayStillRun)
  }
}

/** `leader`, and the reads directly behind it that would be routed in the same way. */
function readsFrom<T extends SqlTypes>(client: Client<T>, leader: Queued<T>): Map<Queued<T>, ClientStatement<T>> {
  const reads = new Map<Queued<T>, ClientStatement<T>>()

  for (let queued: Queued<T> | undefined = leader; queued !== undefined && reads.size <= MAX_FOLLOWERS; queued = queued.next) {
    const statement = queued.hasFollowed ? undefined : queued.prepare(client)
    if (statement === undefined || !mayShare(client, statement)) break

    const { scope, options } = reads.get(leader) ?? statement
    if (statement.scope !== scope || !routeAlike(statement.options, options)) break
    reads.set(queued, statement)
  }
  return reads
}

/** A read that may run code needs a guard around it. */
function mayShare<T extends SqlTypes>({ statements }: Client<T>, { classified, scope, options }: ClientStatement<T>): boolean {
  const isRouted = scope !== 'primary' && options.side !== 'primary' && options.on === undefined
  return isRouted && classified.state === 'none' && needsOnlyFence(classified) && statements.isPlainRead(classified) === true
}

function routeAlike(one: StatementOptions, other: StatementOptions): boolean {
  return one.guarantee === other.guarantee && one.ladder === other.ladder
}
