/** Checks a configuration, and finds the driver's options for each of its servers. */
import type pg from 'pg'
import { ConfigurationError } from '../../core/support/errors.ts'
import { ANYTHING, FLAG, having, object } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../core/support/options.ts'
import { MONITOR_OPTIONS, NODES, SQL_OPTIONS, unquoted } from '../sql/config/config.ts'
import {
  type Addressing,
  inDirectUrl,
  joiningServer,
  type Server,
  serversIn,
  serversOf,
  toOptions,
} from '../sql/config/node-specs.ts'
import { HAS_READERS } from '../sql/connections/separate-pools.ts'
import type { NodeAddress, NodeOptions, PostgresNodeSpec, TidemarkConfig } from './config.ts'
import { checkDriver } from './driver/check-driver.ts'
import { checkTls } from './driver/config/check-tls.ts'
import { copyOf, destinationOf, withUser } from './driver/config/client-config.ts'
import { directConfigOf } from './driver/config/direct-config.ts'
import { differingType } from './driver/config/same-parsers.ts'
import { type Driver, requireDriver } from './driver/driver.ts'
import { refusePoolOptions } from './pool-options.ts'
import { splitUrls } from './split-urls.ts'

const OPTIONS: Kinds<TidemarkConfig> = {
  ...SQL_OPTIONS,
  regions: unquoted(object('an object with the servers of each region')),
  authority: ANYTHING,
  waitForCatalog: FLAG,
  deferBegin: FLAG,
  pool: object('an object of options for pg.Pool'),
}

const REGIONS_NEED_GUARANTEE =
  "regions needs a guarantee, because the default, latest, sees only the commits that have reached this region. Set guarantee: 'read-your-writes' so that users see their writes in every region"

/** Checks a configuration and lists its nodes, the declared primary first. Throws {@link ConfigurationError}. */
export function nodeSpecs(config: TidemarkConfig, driver: Driver = requireDriver()): PostgresNodeSpec[] {
  refusePoolOptions(config)
  checkOptions('tidemark()', config, OPTIONS)
  if (config.monitor !== undefined) checkOptions('monitor', config.monitor, MONITOR_OPTIONS, 'user')
  if (config.regions !== undefined) {
    const own = nodeSpecs(configOfRegion(config, config.region, driver), driver)
    refuseSharedServers(config, driver)
    if (config.guarantee === undefined) throw new ConfigurationError(REGIONS_NEED_GUARANTEE)
    return own
  }
  checkDriver(driver.Client, 'this process')
  const specs = serversOf(config, addressingOf(config, driver)).map(server => specOf(server, config, driver))
  for (const spec of specs) checkSameTypes(spec, specs[0]!, config, driver)
  return specs
}

function checkSameTypes(one: PostgresNodeSpec, other: PostgresNodeSpec, { pool = {} }: TidemarkConfig, driver: Driver): void {
  const oid = HAS_READERS in pool ? undefined : differingType(one.clientConfig, other.clientConfig, driver)
  if (oid === undefined) return
  throw new ConfigurationError(
    `${other.id} and ${one.id} differ in pg's option "types", for the type with OID ${oid}, so their results would differ. Give all servers the same types`,
  )
}

/** Checks the address of a node that the application adds while it runs. Throws {@link ConfigurationError}. */
export function joiningSpec(address: NodeAddress, config: TidemarkConfig, driver: Driver = requireDriver()): PostgresNodeSpec {
  const spec = specOf(joiningServer(address, addressingOf(config, driver)), config, driver)
  checkSameTypes(spec, nodeSpecs(config, driver)[0]!, config, driver)
  return spec
}

/** Returns the configuration of one region, as if there were no other regions. Throws {@link ConfigurationError}. */
export function configOfRegion(
  { regions = {}, ...config }: TidemarkConfig,
  region: string | undefined,
  driver: Driver,
): TidemarkConfig {
  const names = Object.keys(regions)
  const own = region === undefined ? undefined : regions[region]
  if (region === undefined || own === undefined) {
    const expected = names.map(name => `'${name}'`).join(', ')
    throw new ConfigurationError(
      `region must name the region of this process, one of ${expected}; it is ${JSON.stringify(region)}`,
    )
  }

  for (const option of ['primary', 'replicas', 'nodes', 'authority'] as const) {
    if (config[option] === undefined) continue
    throw new ConfigurationError(`${option} belongs to one region; give it in regions.${region}, not beside regions`)
  }

  checkOptions(`regions.${region}`, own, {
    primary: ANYTHING,
    replicas: NODES,
    nodes: NODES,
    authority: ANYTHING,
    monitor: ANYTHING,
  })

  const addressing = addressingOf(config, driver)
  const inRegion = (options: NodeOptions): NodeOptions => ({ ...options, region })
  const { primary, replicas, nodes } = own
  return {
    ...config,
    ...own,
    region,
    ...(primary !== undefined && { primary: inRegion(toOptions(primary, addressing)) }),
    replicas: serversIn(replicas, addressing).map(inRegion),
    nodes: serversIn(nodes, addressing).map(inRegion),
  }
}

/**
 * Throws {@link ConfigurationError} when two regions list the same server. Such a configuration, made by copying a
 * region with its addresses, would make reads miss writes.
 */
function refuseSharedServers(config: TidemarkConfig, driver: Driver): void {
  const regionOf = new Map<string, string>()
  for (const region of Object.keys(config.regions ?? {})) {
    for (const { clientConfig } of nodeSpecs(configOfRegion(config, region, driver), driver)) {
      const destination = destinationOf(clientConfig, driver)
      const address = `${destination.address}/${destination.database}`
      const other = regionOf.get(address)
      if (other !== undefined && other !== region) {
        throw new ConfigurationError(
          `regions.${other} and regions.${region} both have the server ${address}; each region has servers of its own`,
        )
      }
      regionOf.set(address, region)
    }
  }
}

/** The driver's options for a connection that Tidemark opens: its defaults, then the option `pool`, then `own`. */
export function clientConfigOf(own: pg.PoolConfig, config: TidemarkConfig): pg.PoolConfig {
  return {
    ...(config.connectTimeoutMs !== undefined && { connectionTimeoutMillis: config.connectTimeoutMs }),
    // Only a fallback, so that `PGAPPNAME` counts.
    fallback_application_name: 'tidemark',
    keepAlive: true,
    ...copyOf(config.pool),
    ...copyOf(own),
  }
}

function addressingOf(config: TidemarkConfig, driver: Driver): Addressing<pg.PoolConfig, pg.Pool> {
  return {
    scheme: 'postgres',
    port: 5432,
    poolName: 'pg.Pool',
    pool: having('a pg.Pool', 'connect'),
    hasDirectUrl: true,
    isPool: address => 'totalCount' in address && 'connect' in address && typeof address.connect === 'function',
    urlIn: own => own.connectionString,
    withUrl: (own, connectionString) => ({ ...copyOf(own), connectionString }),
    splitUrls,
    // To the driver, an empty URL means the server that the `PG…` variables name.
    byDefault: () => (process.env.PGHOST ? {} : undefined),
    destinationOf: options => destinationOf(clientConfigFor(options, config)(), driver),
  }
}

function clientConfigFor({ url, config: given = {}, pool }: NodeOptions, config: TidemarkConfig): () => pg.PoolConfig {
  const own = clientConfigOf(url === undefined ? given : { connectionString: url }, config)
  // The options of the application's pool are read for each connection: the application may change the password there.
  return () => (pool === undefined ? own : copyOf(pool.options))
}

function directConfigFor(
  { directUrl }: NodeOptions,
  clientConfig: () => pg.PoolConfig,
  { monitor }: TidemarkConfig,
  driver: Driver,
): (() => pg.PoolConfig) | undefined {
  if (!directUrl) return undefined
  checkDirectUrl(directUrl, clientConfig(), driver)

  return () => {
    const direct = directConfigOf(directUrl, clientConfig(), driver)
    return monitor === undefined ? direct : withUser(monitor, direct, driver)
  }
}

/** Throws {@link ConfigurationError} if the driver cannot parse the URL, or would ignore its request for TLS. */
function checkDirectUrl(directUrl: string, server: pg.PoolConfig, driver: Driver): void {
  inDirectUrl(() => {
    destinationOf({ connectionString: directUrl }, driver)
    checkTls({ connectionString: directUrl, ssl: server.ssl }, driver, {})
  })
}

function specOf({ spec, options }: Server<pg.PoolConfig, pg.Pool>, config: TidemarkConfig, driver: Driver): PostgresNodeSpec {
  const { pool } = options
  const { monitor } = config
  const clientConfig = clientConfigFor(options, config)
  checkDriver((pool as { Client?: unknown } | undefined)?.Client ?? clientConfig().Client, `the pool of ${spec.id}`)
  checkTls(clientConfig(), driver)
  return {
    ...spec,
    get clientConfig() {
      return clientConfig()
    },
    get monitorConfig() {
      return monitor && withUser(monitor, clientConfig(), driver)
    },
    directConfig: directConfigFor(options, clientConfig, config, driver),
    hasMonitorUser: monitor !== undefined,
    pool,
  }
}
