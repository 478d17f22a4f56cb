import { FLAG } from '../../core/support/kinds.ts'
import { checkOptions, type Kind, type Kinds } from '../../core/support/options.ts'
import { Cluster } from '../cluster.ts'
import type { PostgresNodes, RolesListener } from '../postgres/postgres-nodes.ts'
import { startNodes } from '../postgres/start-cluster.ts'
import { CLUSTER_DEFAULTS, CLUSTER_OPTIONS, type StartClusterOptions } from '../start-in-workspace.ts'
import { keepSlots } from './failover.ts'
import { RegionNetwork } from './network.ts'
import { Regions } from './regions.ts'
import { subscribeAll } from './subscriptions.ts'

const MAX_REGIONS = 5
const DEFAULTS = Object.freeze({ replicas: 1, protectFailover: true })

/**
 * PostgreSQL settings for the replication between regions. They go on top of the usual settings of `startCluster`. The user's
 * option `settings` can override them.
 */
const SETTINGS = {
  wal_level: 'logical',
  track_commit_timestamp: 'on',
  // Enough for the subscriptions to four other regions, with parallel apply.
  max_logical_replication_workers: '16',
  max_worker_processes: '24',
  max_replication_slots: '20',
  max_wal_senders: '20',
  // PostgreSQL copies logical slots only to replicas with this setting.
  hot_standby_feedback: 'on',
  // Only subscriptions wait for replicas.
  synchronous_commit: 'local',
}

export interface StartRegionsOptions<Name extends string = string> extends StartClusterOptions {
  /** The names of two to five regions, of lower-case letters, digits and hyphens, such as `['eu', 'us', 'ap']`. */
  readonly regions: readonly Name[]
  /** The number of streaming replicas in each region, 0 to 9. Default: 1. */
  readonly replicas?: number | undefined
  /**
   * SQL that creates the tables and their publications. It runs once on the primary of every region, before the
   * regions are connected. It can also be a function that gets the region's name, and returns the SQL for that
   * region.
   */
  readonly schema?: string | ((region: string) => string) | undefined
  /**
   * The names of the publications that `schema` creates. Each region subscribes to these publications of all other regions.
   * Default: none.
   */
  readonly publications?: readonly string[] | undefined
  /**
   * Whether a region can promote a replica without losing writes between the regions. Default: true. The primary then waits for
   * its replicas: it sends a write to other regions only after its replicas have received the write. It also confirms a write
   * of another region only after that. So a replica that is down stops the replication between its region and the others.
   *
   * With `false`, replication does not wait for replicas. If a replica that is behind is promoted, the regions lose writes and
   * stay different.
   */
  readonly protectFailover?: boolean | undefined
}

const REGIONS: Kind = {
  expected: `a list of 2 to ${MAX_REGIONS} different names of lower-case letters, digits and hyphens, such as ['eu', 'us']`,
  fits: value =>
    Array.isArray(value) &&
    value.length >= 2 &&
    value.length <= MAX_REGIONS &&
    new Set(value).size === value.length &&
    value.every(name => typeof name === 'string' && /^[a-z][a-z0-9-]{0,39}$/.test(name)),
}

const OPTIONS: Kinds<StartRegionsOptions> = {
  ...CLUSTER_OPTIONS,
  regions: REGIONS,
  schema: {
    expected: 'SQL, or a function that returns the SQL for a region',
    fits: value => typeof value === 'string' || typeof value === 'function',
  },
  publications: {
    expected: 'a list of names of publications',
    fits: value => Array.isArray(value) && value.every(name => typeof name === 'string' && name !== ''),
  },
  protectFailover: FLAG,
}

/**
 * Starts several regions that accept writes. Each is a cluster with a primary and streaming replicas. Each receives the
 * writes of all others by PostgreSQL's logical replication.
 *
 * PostgreSQL does not resolve conflicts. If two regions insert the same key, the replication between them stops until
 * somebody removes the rows in conflict.
 *
 * The requirements, cleanup and errors are those of `startCluster`. This function also throws the driver's error if `schema`
 * fails, and `ConfigurationError` if `schema` does not create one of the `publications`.
 */
export async function startRegions<Name extends string>(options: StartRegionsOptions<Name>): Promise<Regions<Name>> {
  checkOptions<StartRegionsOptions>('startRegions()', options, OPTIONS, 'regions')
  const { schema = '', publications = [], startTimeoutMs: timeoutMs = CLUSTER_DEFAULTS.startTimeoutMs } = options
  const protect = options.protectFailover ?? DEFAULTS.protectFailover
  const nodes = await startAll(options, keepSlots(protect))
  const network = new RegionNetwork(new Map([...nodes].map(([region, each]) => [region, new Cluster(each)])))
  try {
    const schemaOf = typeof schema === 'function' ? schema : () => schema
    await subscribeAll(network, { schemaOf, publications, protect })
    // Now there are slots for the replicas to copy.
    await Promise.all([...nodes.values()].map(each => each.rolesChanged(timeoutMs)))
    options.signal?.throwIfAborted()
    return new Regions(network)
  } catch (error) {
    await network.close()
    throw error
  }
}

async function startAll(options: StartRegionsOptions, listener: RolesListener): Promise<ReadonlyMap<string, PostgresNodes>> {
  const { regions, replicas = DEFAULTS.replicas } = options
  const each = { ...options, replicas, settings: { ...SETTINGS, ...options.settings } }
  const starts = await Promise.allSettled(regions.map(() => startNodes(each, listener)))
  const started = starts.flatMap(start => (start.status === 'fulfilled' ? [start.value] : []))
  const failure = starts.find(start => start.status === 'rejected')
  if (failure === undefined) return new Map(started.map((nodes, i) => [regions[i]!, nodes]))
  await Promise.all(started.map(nodes => nodes.close()))
  throw failure.reason
}
