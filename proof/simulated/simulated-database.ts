/** Tidemark on simulated servers. A simulated process calls `simulatedDatabase()`, as a real one calls `tidemark()`. */

import { ConfigurationError } from '../../src/core/support/errors.ts'
import { having, object } from '../../src/core/support/kinds.ts'
import { checkOptions, type Kind, type Kinds } from '../../src/core/support/options.ts'
import type { Clock } from '../../src/core/time/clock.ts'
import { Database } from '../../src/database/database.ts'
import { DATABASE_OPTIONS, type DatabaseConfig } from '../../src/database/database-config.ts'
import type { NodeStatus } from '../../src/database/node-status.ts'
import { otherRegion, remoteRegionConfig } from '../../src/database/other-region.ts'
import type { SessionOptions, Tokens } from '../../src/modes/sessions/session/session.ts'
import { type Audience, SHARES_IN_REGIONS } from '../../src/modes/sessions/store/audience.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import type { SimulatedCluster } from './cluster.ts'
import type { SimulatedLease } from './connection-pool.ts'
import { markRow } from './mark-row.ts'
import { regionTable } from './region-table.ts'
import { SIMULATED_ENGINE_OPTIONS, type SimulatedEngineOptions, simulatedEngine } from './simulated-engine.ts'
import type { SimulatedNode, SimulatedNodeSpec } from './simulated-node.ts'
import {
  type ReadOptions,
  readKeys,
  SimulatedSession,
  type SimulatedSessionContext,
  type WriteOptions,
  writeValues,
} from './simulated-session.ts'
import type { Row, WriteValues } from './statements.ts'

export interface SimulatedDatabaseConfig extends DatabaseConfig, SimulatedEngineOptions {
  /** The clock of the simulated process. */
  readonly clock: Clock
  /** Signs the tokens. It is required here: with a random default, the same seed would not always give the same run. */
  readonly secret: string | readonly string[]
  /** Default: every server of the cluster, at its own address. */
  readonly nodes?: readonly SimulatedNodeSpec[]
  /** Remembers the positions of users across their devices. */
  readonly store?: TokenStore
  /** The other regions that take writes, by name. `region` names the process's own region. Default: none. */
  readonly otherRegions?: Readonly<Record<string, SimulatedCluster>>
}

const NODES: Kind = { expected: 'a list of nodes', fits: value => Array.isArray(value) }
const OPTIONS: Kinds<SimulatedDatabaseConfig> = {
  ...DATABASE_OPTIONS,
  ...SIMULATED_ENGINE_OPTIONS,
  nodes: NODES,
  store: having('a token store', 'raise', 'get'),
  otherRegions: object('the cluster of each region'),
}

/** Reads without any guarantee. */
export interface SimulatedEventual {
  read(keys: readonly string[], options?: ReadOptions): Promise<readonly Row[]>
}

/**
 * Starts Tidemark in one process of a simulated world. Resolves when Tidemark has polled every node. That takes virtual time,
 * so the simulation must run meanwhile.
 */
export async function simulatedDatabase(cluster: SimulatedCluster, config: SimulatedDatabaseConfig): Promise<SimulatedDatabase> {
  const db = new SimulatedDatabase(cluster, config)
  try {
    await db.start()
    return db
  } catch (error) {
    await db.close()
    throw error
  }
}

export class SimulatedDatabase {
  /** For reads that may be stale. */
  readonly eventual: SimulatedEventual
  readonly #database: Database<SimulatedLease, SimulatedNodeSpec, SimulatedNode>
  readonly #context: SimulatedSessionContext
  readonly #config: SimulatedDatabaseConfig
  readonly #others: readonly SimulatedDatabase[]

  /** @internal Use {@link simulatedDatabase}. `isRemoteRegion`: the servers belong to another region than the process. */
  constructor(cluster: SimulatedCluster, config: SimulatedDatabaseConfig, isRemoteRegion = false) {
    checkOptions('simulatedDatabase()', config, OPTIONS, 'from')
    const specs = config.nodes ?? cluster.ids.map(id => ({ id, region: cluster.server(id).region }))
    cluster.place(config.from, config.region)
    const logger = { warn: (message: string) => cluster.simulation.note(message) }
    const engine = simulatedEngine(cluster, config)
    const database = new Database<SimulatedLease, SimulatedNodeSpec, SimulatedNode>(
      engine,
      specs,
      { logger, ...config },
      isRemoteRegion,
    )
    if (config.store !== undefined) database.useStore(config.store, markRow(database, config.from))
    this.#database = database
    this.#config = config
    const { executor } = database
    const { otherRegions } = config
    this.#context = { ...database.sessions, executor, hasRegions: otherRegions !== undefined && !isRemoteRegion }
    this.eventual = { read: (keys, options = {}) => readKeys(executor, 'eventual', keys, options) }
    this.#others = otherRegions === undefined ? [] : this.#joinRegions(isRemoteRegion ? {} : otherRegions)
  }

  /**
   * Opens one more `SimulatedDatabase` for each of the other regions, for reads there. These objects get `isRemoteRegion`,
   * and connect to no further region.
   */
  #joinRegions(regions: Readonly<Record<string, SimulatedCluster>>): readonly SimulatedDatabase[] {
    const { nodes: _ownNodes, authority: _ownAuthority, ...config } = this.#config
    const { from, region } = config

    const others = Object.entries(regions).map(([name, cluster]) => {
      const db = new SimulatedDatabase(cluster, remoteRegionConfig(config, name), true)
      // The process itself stays where it is.
      cluster.place(from, region)
      return { name, db }
    })

    this.#database.joinRegions(
      regionTable(this.#database, () => this.session(undefined, { quiet: true })),
      others.map(({ name, db }) => otherRegion(name, db.core, (tokens, options) => db.session(tokens, options))),
    )

    return others.map(({ db }) => db)
  }

  /** Returns a session that continues from the user's tokens. */
  session(tokens?: Tokens, options: SessionOptions = {}): SimulatedSession {
    return new SimulatedSession(this.#context, tokens, options)
  }

  /** Reads with the guarantee `latest`, outside any session. */
  readLatest(keys: readonly string[], options: ReadOptions = {}): Promise<readonly Row[]> {
    return readKeys(this.#context.executor, 'latest', keys, options)
  }

  /** Reads with commit wait, outside any session. Without the option `commitWaitMs` that is the same as `latest`. */
  readWithCommitWait(keys: readonly string[], options: ReadOptions = {}): Promise<readonly Row[]> {
    return readKeys(this.#context.executor, 'commit-wait', keys, options)
  }

  /** Writes on the primary, outside any session. */
  write(values: WriteValues, options: WriteOptions = {}): Promise<readonly Row[]> {
    return writeValues(this.#context.executor, 'primary', values, options)
  }

  /**
   * Makes other users see everything that has been committed so far, as `shareWrites` of a real database does. A simulation has
   * no current session, so pass the caller's. Without one, a call inside a transaction also takes effect at once.
   */
  async shareWrites(audience: Audience, session?: SimulatedSession): Promise<void> {
    if (this.#context.hasRegions) throw new ConfigurationError(SHARES_IN_REGIONS)
    await this.#database.shareWrites(audience, session)
  }

  /** Adds a server while the simulation runs. See `Database.addNode`. */
  addNode(spec: SimulatedNodeSpec): Promise<void> {
    return this.#database.addNode(spec)
  }

  /** Removes a server while the simulation runs. See `Database.removeNode`. */
  removeNode(id: string): Promise<void> {
    return this.#database.removeNode(id)
  }

  /** The last known state of each node. */
  status(): NodeStatus[] {
    return this.#database.status()
  }

  /** @internal The engine-independent object that watches the nodes and sends the statements. Tests check its invariants. */
  get core(): Database<SimulatedLease, SimulatedNodeSpec, SimulatedNode> {
    return this.#database
  }

  /** Closes all connections. Idempotent. Waits for running statements, in virtual time. */
  async close(): Promise<void> {
    await Promise.all(this.#others.map(other => other.close()))
    await this.#database.close()
  }

  /** @internal */
  async start(): Promise<void> {
    await this.#database.start()
    // A region that cannot be reached now is taken in when it answers.
    for (const other of this.#others) void other.core.start(true)
  }
}
