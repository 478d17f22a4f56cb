/** Tidemark for PostgreSQL, as an application opens it: `tidemark()`, and the object that it resolves to. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type pg from 'pg'
import type { AuthorityStatus } from '../../core/cluster/authority.js'
import type { Node } from '../../core/cluster/node.js'
import { Database, type ExplainOptions } from '../../core/database/database.js'
import { configAbroad, otherRegion } from '../../core/database/other-region.js'
import type { Stats } from '../../core/events/stats.js'
import type { Explanation } from '../../core/routing/explain.js'
import type { SessionOptions, Tokens } from '../../core/session/session.js'
import { systemClock } from '../../core/support/clock.js'
import { ConfigurationError } from '../../core/support/errors.js'
import { inBackground } from '../../core/support/in-background.js'
import { keepAliveFor } from '../../core/support/keep-alive.js'
import { type Canary, type CanaryOptions, PostgresCanary } from './canary.js'
import {
  configOfRegion,
  hasUndefinedPrimary,
  joiningSpec,
  type NodeAddress,
  nodeSpecs,
  type PostgresNodeSpec,
  type TidemarkConfig,
  UNDEFINED_PRIMARY,
} from './config.js'
import type { Lease } from './connections/lease.js'
import type { PostgresNode } from './connections/postgres-node.js'
import { type Driver, loadDriver, type QueryInput, requireDriver } from './driver/driver.js'
import { Opening } from './opening.js'
import { Checkout } from './pool/checkout.js'
import type { RoutedPoolOptions } from './pool/pool-requests.js'
import { createRoutedPool, forwardEvents, type RoutedPool } from './pool/routed-pool.js'
import { postgresEngine } from './postgres-engine.js'
import { checkRegions } from './regions/check-regions.js'
import { regionTable } from './regions/region-table.js'
import { moveBlockedReads } from './send/blocked-reads.js'
import { compareQuorums } from './send/compare-quorums.js'
import { Statements } from './send/statements.js'
import { type NodeStatus, statusOf } from './server/status.js'
import { tellDifferences } from './server/tell-differences.js'
import { PostgresSession, type PostgresSessionContext, type QueryOptions, started, statementOptions } from './session.js'
import { CATALOG_DEFAULTS, CatalogClassifier } from './statement/catalog-classifier.js'
import { loadParser } from './statement/index.js'
import { storeQuery } from './store-query.js'
import { WriteGuard } from './writes-without-session.js'

/** Reads and writes without any guarantee. */
export interface Eventual {
  readonly pool: RoutedPool
  query<R extends pg.QueryResultRow = pg.QueryResultRow>(
    input: QueryInput,
    values?: readonly unknown[],
    options?: QueryOptions,
  ): Promise<pg.QueryResult<R>>
}

/**
 * Work that belongs to no session on purpose, so its writes are not logged. No token covers them. Its reads go to the
 * primary, unless the option `guarantee` is `latest`.
 */
export interface Background {
  /** For a library with timers of its own, such as a job queue. It has no session even within a request. */
  readonly pool: RoutedPool
  /** Runs `work` so that `db.pool` has no session in it, also within a request. Returns the result of `work`. */
  run<T>(work: () => T): T
}

/**
 * Connects to a PostgreSQL primary and its streaming replicas.
 *
 * Resolves when every node has been asked once. Logs a warning for a node that cannot be used, and takes it in when
 * it answers. Rejects with {@link ConfigurationError} when the configuration cannot work, or when no node can be
 * used. If all nodes are silent, it asks them five times before that, each for `pollTimeoutMs`.
 */
export async function tidemark(config: TidemarkConfig): Promise<Tidemark> {
  const db = new Tidemark(config, await loadDriver())
  try {
    await keepAliveFor(systemClock, db.start())
    return db
  } catch (error) {
    await db.close()
    throw error
  }
}

export class Tidemark {
  /**
   * As {@link tidemark}, but returns at once. For code that cannot wait, such as a module that exports `db.pool`.
   *
   * Statements wait until every node has been asked. Servers that cannot be reached yet are taken in when they answer,
   * as with a plain pool, and a warning is logged.
   *
   * With a `primary` and no other node, statements do not wait. Then Tidemark asks the server only after the first
   * statements, or when `ready`, `wake()` or `status()` is used.
   *
   * Throws {@link ConfigurationError} when the configuration cannot work. Some errors show only when the servers
   * answer: too few different servers for a quorum, for example. Then `ready` and all statements reject.
   */
  static open(config: TidemarkConfig): Tidemark {
    const db = new Tidemark(config, requireDriver())
    db.#openNow()
    return db
  }

  /**
   * A `pg.Pool`. Its statements belong to the current session, which `session.run` or the HTTP middleware sets.
   * Without a current session they go to the primary, unless the option `guarantee` is `latest`.
   */
  readonly pool: RoutedPool
  readonly name: string
  /** OpenTelemetry's name for PostgreSQL. */
  readonly system = 'postgresql'
  /** For reads that may be stale: any healthy replica serves them. */
  readonly eventual: Eventual
  /** For jobs and other work that is meant to have no session. */
  readonly background: Background
  readonly #driver: Driver
  readonly #config: TidemarkConfig
  readonly #database: Database<Lease, PostgresNodeSpec, PostgresNode>
  readonly #statements: Statements
  readonly #opening: Opening
  readonly #classifier: CatalogClassifier
  readonly #context: PostgresSessionContext
  readonly #scope = new AsyncLocalStorage<PostgresSession | 'background'>()
  readonly #writeGuard: WriteGuard
  readonly #canaries = new Set<PostgresCanary>()
  readonly #isAbroad: boolean
  /** The other regions that take writes. */
  readonly #others: readonly Tidemark[]
  #closed: Promise<void> | undefined

  /** @internal Use {@link tidemark}. `isAbroad`: the servers are in another region than this process. */
  constructor(config: TidemarkConfig, driver: Driver, isAbroad = false) {
    const specs = nodeSpecs(config, driver)
    const own = config.regions === undefined ? config : configOfRegion(config, config.region)
    const clock = config.clock ?? systemClock
    this.#isAbroad = isAbroad
    this.#config = config
    this.#driver = driver
    const onNode = (node: PostgresNode) => {
      forwardEvents(node, () => this.pool)
      forwardEvents(node, () => this.eventual.pool)
    }
    const engine = postgresEngine(driver, clock, own, onNode, () => this.#classifier.invalidate())
    const database = new Database<Lease, PostgresNodeSpec, PostgresNode>(engine, specs, own, isAbroad)
    this.#database = database
    this.name = database.cluster.name
    const warn = (message: string, cause?: unknown) => database.warn(message, cause)
    const tableScopes = config.scopes === 'tables'
    this.#classifier = new CatalogClassifier({
      cluster: database.cluster,
      nodes: () => database.nodes,
      clock,
      tableScopes: tableScopes || config.latestByTable === true,
      warn,
      wake: () => database.wake(),
    })
    const opening = new Opening(clock, database.cluster, () => database.nodes)
    this.#opening = opening
    this.#statements = new Statements({
      executor: database.executor,
      classifier: this.#classifier,
      opening,
      tableScopes,
      waitForCatalog: config.waitForCatalog ?? CATALOG_DEFAULTS.waitForCatalog,
      warn,
    })
    moveBlockedReads(database.executor)
    // What this process needs to know of another region, it asks that region's servers.
    const store = isAbroad ? undefined : config.store
    if (typeof store === 'function') {
      const ready = () => this.ready.then(() => database.wake())
      database.keepPositionsIn(store(storeQuery(database, this.#statements, ready)))
    } else if (store !== undefined) database.keepPositionsIn(store)
    this.#context = {
      ...database.sessions,
      hasRegions: config.regions !== undefined && !isAbroad,
      statements: this.#statements,
      checkOut: scope => new Checkout({ statements: this.#statements, driver, scope: () => scope }),
      createPool: scope => this.#createPool({ scope: () => scope, onEnd: async () => {} }),
      runInScope: (session, work) => this.#scope.run(session, work),
    }
    const withoutSession = config.guarantee === 'latest' ? 'latest' : 'primary'
    const mode = withoutSession === 'latest' ? 'allow' : config.writesWithoutSession
    this.#writeGuard = new WriteGuard(mode, text => this.#statements.classify(text).statement, warn)
    const scopeOf = (text?: string, isAhead = false) => {
      const session = this.currentSession
      if (session === undefined && this.#scope.getStore() !== 'background') this.#writeGuard.check(text, isAhead)
      return session ?? withoutSession
    }
    this.pool = this.#createPool({ scope: scopeOf, announce: text => scopeOf(text, true), onEnd: () => this.close() })
    this.background = {
      pool: this.#context.createPool(withoutSession),
      run: work => this.#scope.run('background', () => started(work())),
    }
    this.eventual = {
      pool: this.#context.createPool('eventual'),
      query: <R extends pg.QueryResultRow>(input: QueryInput, values?: readonly unknown[], options?: QueryOptions) =>
        this.#statements.run('eventual', input, values, statementOptions(options)) as Promise<pg.QueryResult<R>>,
    }
    this.#others = config.regions === undefined ? [] : this.#joinRegions(config.regions)
  }

  /**
   * Returns a `Tidemark` object for each other region that takes writes. If this object itself stands for another
   * region (`isAbroad`), returns none: this process only reads there, and needs no further regions for that.
   */
  #joinRegions(regions: NonNullable<TidemarkConfig['regions']>): readonly Tidemark[] {
    const { region } = this.#config
    const names = this.#isAbroad ? [] : Object.keys(regions).filter(other => other !== region)
    const dbs = names.map(name => ({ name, db: new Tidemark(configAbroad(this.#config, name), this.#driver, true) }))
    const query = storeQuery(this.#database, this.#statements, () => this.ready)
    const rows = regionTable(query, () => this.session(undefined, { quiet: true }))
    this.#database.joinRegions(
      rows,
      dbs.map(({ name, db }) => otherRegion(name, db.#database, (tokens, options) => db.session(tokens, options))),
    )
    return dbs.map(({ db }) => db)
  }

  /**
   * Opens a session that continues from the user's tokens: one token, several, or none. An invalid token counts as no
   * token, and causes no error.
   */
  session(tokens?: Tokens, options: SessionOptions = {}): PostgresSession {
    const session = new PostgresSession(this.#context, tokens, options)
    this.#writeGuard.usesSessions ||= !session.quiet && session.guarantee !== 'latest'
    return session
  }

  /** Resolves when every node has been asked once. Rejects when Tidemark cannot start: see {@link Tidemark.open}. */
  get ready(): Promise<void> {
    return this.#opening.ready
  }

  /** The current session, which `session.run` or the HTTP middleware has set. Statements of `db.pool` belong to it. */
  get currentSession(): PostgresSession | undefined {
    const session = this.#scope.getStore()
    return session === 'background' || session?.isSuspended?.() ? undefined : session
  }

  /**
   * Adds a server while the application runs. Takes the same addresses as the configuration, and resolves when the
   * node has been asked once.
   *
   * Rejects with {@link ConfigurationError} when the node is listed already, or when read and write quorums would no
   * longer overlap with one more node. Then nothing has changed.
   *
   * Add the node in every process before you add or remove the next one.
   */
  async addNode(address: NodeAddress): Promise<void> {
    const spec = joiningSpec(address, this.#config, this.#driver)
    await this.ready
    await this.#database.addNode(spec)
  }

  /**
   * Removes a server while the application runs. No new statement goes there. Running statements can finish. Then the
   * pool is closed if Tidemark made it.
   *
   * Rejects with {@link ConfigurationError} when there is no such node, when it is the primary in use, or when a
   * quorum could no longer be reached. Then nothing has changed.
   */
  async removeNode(name: string): Promise<void> {
    await this.ready
    await this.#database.removeNode(name)
  }

  /**
   * Sets the operator's decision on which node is the primary. It counts more than what Tidemark has seen. It does
   * not promote the server.
   *
   * - All processes of the application follow as soon as the node takes writes. Until then this process writes
   *   nowhere.
   * - Later failovers are followed as usual.
   * - `undefined` takes back a decision, as long as its node does not take writes.
   * - With the option `authority`, the decision counts in this process only, until it is taken back.
   *
   * Throws {@link ConfigurationError} when there is no such node.
   */
  usePrimary(name: string | undefined): void {
    this.#database.usePrimary(name)
  }

  /**
   * Starts a canary, which tests the guarantees in production. At an interval it writes a row to a table of its own.
   * Then it reads the row back through the ladder, from the primary, and from each usable replica. Each result is
   * published as `tidemark:canary`.
   *
   * The canary never makes a query fail. It ends with `stop()`, or with the database. Throws
   * {@link ConfigurationError} when an option cannot work.
   */
  canary(options: CanaryOptions = {}): Canary {
    if (this.#closed !== undefined) throw new ConfigurationError('the database is closed; no canary can be started on it')
    const database = this.#database
    const canary = new PostgresCanary(
      {
        name: this.name,
        clock: database.clock,
        session: () => this.session(undefined, { quiet: true }),
        replicas: () => database.cluster.nodes.filter(isSingleReplica).map(({ id }) => id),
        warn: (message, cause) => database.warn(message, cause),
        ended: ended => this.#canaries.delete(ended),
      },
      options,
    )
    this.#canaries.add(canary)
    return canary
  }

  /**
   * The last known state of each node. Asks no server. In an idle process the state may be old (`ageMs`): call `await
   * db.wake()` first.
   */
  status(): NodeStatus[] {
    this.#opening.hurry()
    return this.#database.status().map(statusOf)
  }

  /**
   * Makes an idle process ask its servers again, as the next request would. Resolves when `status()` is up to date,
   * which is at once while requests run. Never rejects.
   */
  async wake(): Promise<void> {
    await this.ready.catch(() => {})
    await this.#database.wake()
  }

  /** The system that chooses the primary (option `authority`): its name and its last answer. */
  get authority(): AuthorityStatus | undefined {
    return this.#database.authority
  }

  /** Counts since this database was opened: reads, writes, failovers and more. Databases of the same `name` count together. */
  stats(): Stats {
    return this.#database.stats()
  }

  /** How many reads wait for a replica to catch up. */
  get waiting(): number {
    return this.#database.waiting
  }

  /** Tells which node would serve a read with this token now, and why. Asks no server and changes nothing. */
  explain(token: string | undefined, options: ExplainOptions = {}): Explanation {
    return this.#database.explain(token, options)
  }

  /**
   * Closes all connections and pools that Tidemark opened. Waiting reads try the remaining rungs of their ladders.
   * Idempotent.
   */
  close(): Promise<void> {
    this.#closed ??= this.#shutDown()
    return this.#closed
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  #openNow(): void {
    this.#database.beginCounting()
    // No statement may use the configured primary during the start if an authority may name another server. Nor with
    // several regions: only after the start can Tidemark tell this region's positions from the others'.
    this.#opening.begin(() => this.start(true), this.#config.authority === undefined && this.#others.length === 0)
    // The servers of another region may never get a statement. But a traveller's read needs their positions.
    if (this.#isAbroad) this.#opening.hurry()
  }

  /** @internal */
  start(patient = false): Promise<void> {
    return inBackground(() => this.#start(patient))
  }

  async #start(patient: boolean): Promise<void> {
    await Promise.all([this.#database.start(patient), loadParser()])
    // The application may have closed this database meanwhile.
    if (this.#closed !== undefined) return
    const { cluster } = this.#database
    if (cluster.primary === undefined && hasUndefinedPrimary(this.#config)) this.#database.warn(UNDEFINED_PRIMARY)
    tellDifferences(cluster, message => this.#database.warn(message))
    if (this.#others.length > 0) await checkRegions(this.#database, this.#others.length + 1)
    // A region that cannot be reached now is taken in when it answers.
    for (const other of this.#others) other.#openNow()
    if (this.#database.writePolicy?.remoteApply) await compareQuorums(this.#database)
  }

  #createPool(options: Pick<RoutedPoolOptions, 'scope' | 'announce' | 'onEnd'>): RoutedPool {
    const nodes = () => this.#database.nodes
    return createRoutedPool({ statements: this.#statements, driver: this.#driver, nodes, ...options })
  }

  async #shutDown(): Promise<void> {
    await Promise.all(this.#others.map(other => other.close()))
    this.#classifier.stop()
    // Queries may wait for the start. As with a plain pool, they are answered first.
    if (!this.#isAbroad) await this.#opening.close()
    await Promise.all([...this.#canaries].map(canary => canary.stop()))
    await this.#database.close()
    // On Node 20 an AsyncLocalStorage that is not disabled slows down every promise of the process.
    this.#scope.disable()
  }
}

function isSingleReplica({ usable, role, balanced }: Node): boolean {
  return usable && role === 'replica' && !balanced
}
