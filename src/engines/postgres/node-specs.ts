/** Turns the addresses of the configuration, as people write them, into one specification for each server. */
import type pg from 'pg'
import { isObject } from '../../core/support/describe-value.js'
import { ConfigurationError } from '../../core/support/errors.js'
import { FLAG, having, NAME, number, object, TEXT } from '../../core/support/kinds.js'
import { checkOptions, type Kinds } from '../../core/support/options.js'
import type { NodeAddress, NodeAddresses, NodeOptions, PostgresNodeSpec, TidemarkConfig } from './config.js'
import { checkDriver, copyOf, destinationOf, withUser } from './driver/client-config.js'
import type { Driver } from './driver/driver.js'
import { splitUrls } from './split-urls.js'

export const POOL_CONFIG = object('an object of options for pg.Pool')

const NODE_OPTIONS: Kinds<NodeOptions> = {
  url: {
    ...TEXT,
    expected: 'a URL such as postgres://user:password@host:5432/database',
    found: value => `of type ${typeof value}`,
  },
  config: POOL_CONFIG,
  pool: having('a pg.Pool', 'connect'),
  name: NAME,
  region: NAME,
  weight: number({ above: 0 }),
  balanced: FLAG,
}

/** Lists the servers of `replicas` or `nodes`. Leaves out variables that are empty or not set. */
export function serversIn(addresses: NodeAddresses): NodeOptions[] {
  return (typeof addresses === 'string' ? [addresses] : (addresses ?? [])).flatMap(serversAt)
}

/** Lists the servers of `primary`. To the driver, an empty URL means the server that the `PG…` variables name. */
function primaryServers(address: NodeAddress | undefined): NodeOptions[] {
  const servers = serversAt(address)
  if (address === undefined || servers.length > 0) return servers
  if (!process.env.PGHOST) throw new ConfigurationError("the primary's URL is empty; check the variable that should hold it")
  return [{ ...toOptions(address), url: undefined, config: {} }]
}

function serversAt(address: NodeAddress | undefined): NodeOptions[] {
  if (address === undefined) return []
  const options = toOptions(address)
  if (!isObject(options))
    throw new ConfigurationError(`a node must be a URL, a pg.Pool or an object of options, not ${typeof options}`)
  checkOptions('a node', options, NODE_OPTIONS)
  const { url, config, pool, name } = options
  const given = [url, config, pool].filter(each => each !== undefined).length
  if (given === 0 && 'url' in options) return []
  if (given !== 1) {
    throw new ConfigurationError(
      `a node needs exactly one of url, config and pool, not ${given}: ${JSON.stringify(name ?? '(unnamed)')}`,
    )
  }
  const text = url ?? (config?.connectionString || undefined)
  if (typeof text !== 'string') return [options]
  return splitUrls(text).map((connectionString, index, all) => ({
    ...options,
    ...(url === undefined ? { config: { ...copyOf(config), connectionString } } : { url: connectionString }),
    ...(name !== undefined && all.length > 1 && { name: `${name}-${index + 1}` }),
  }))
}

/** Returns the long form of an address. */
export function toOptions(address: NodeAddress): NodeOptions {
  if (typeof address === 'string') return { url: address }
  // No `instanceof`: the application may use another copy of the driver.
  if (isObject(address) && 'totalCount' in address && typeof address.connect === 'function') return { pool: address }
  return address as NodeOptions
}

/**
 * Returns the specifications of the nodes, the primary first. `common`: the driver's options for all pools that Tidemark
 * makes. Throws {@link ConfigurationError}.
 */
export function specsOf(
  { primary, replicas, nodes, monitor }: TidemarkConfig,
  common: pg.PoolConfig,
  driver: Driver,
): PostgresNodeSpec[] {
  checkDriver(driver.Client, 'this process')
  const primaries = primaryServers(primary)
  if (primaries.some(({ balanced }) => balanced)) {
    throw new ConfigurationError('the primary cannot be balanced: several servers behind one address cannot all be the primary')
  }
  const names = new Set<string>()
  return [...primaries, ...serversIn(replicas), ...serversIn(nodes)].filter(isFirstMention).map(options => {
    const { url, config, pool } = options
    const own = { ...common, ...(url === undefined ? copyOf(config) : { connectionString: url }) }
    // The options of the application's pool are read for each connection: the application may change the password there.
    const clientConfig = () => (pool === undefined ? own : copyOf(pool.options))
    const { address, database } = destinationOf(clientConfig(), driver)
    const id = options.name ?? unusedName(address, database, names)
    if (names.has(id)) {
      throw new ConfigurationError(`two nodes are called "${id}"; give them different names with { name: '…' }`)
    }
    names.add(id)
    checkDriver((pool as { Client?: unknown } | undefined)?.Client ?? clientConfig().Client, `the pool of ${id}`)
    return {
      id,
      region: options.region,
      weight: options.weight ?? 1,
      balanced: options.balanced ?? false,
      // Any host of a list may be the primary. So none gets writes before the roles are known.
      declaredPrimary: primaries.length === 1 && primaries[0] === options,
      definesCluster: primaries.includes(options),
      get clientConfig() {
        return clientConfig()
      },
      get monitorConfig() {
        return monitor && withUser(monitor, clientConfig(), driver)
      },
      hasMonitorUser: monitor !== undefined,
      pool,
    }
  })
}

/**
 * False for an entry that only repeats an earlier one, such as the primary's URL among the replicas. Whether two
 * different entries lead to one server shows when it answers.
 */
function isFirstMention({ url, config, pool, name }: NodeOptions, index: number, all: readonly NodeOptions[]): boolean {
  const isSame = (other: NodeOptions) =>
    other.url === url && other.config === config && other.pool === pool && (name === undefined || other.name === name)
  return all.findIndex(isSame) === index
}

/** One address may lead to several servers: a pooler chooses by the database or by the user. */
function unusedName(address: string, database: string | undefined, names: ReadonlySet<string>): string {
  let name = names.has(address) ? `${address}/${database}` : address
  for (let count = 2; names.has(name); count++) name = `${address}/${database}-${count}`
  return name
}
