/** Turns the addresses of the configuration, as people write them, into one specification for each server. */
import type { NodeSpec } from '../../../core/engine/engine.ts'
import { isObject } from '../../../core/support/describe-value.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { FLAG, NAME, number, object, TEXT } from '../../../core/support/kinds.ts'
import { checkOptions, type Kind } from '../../../core/support/options.ts'
import { hasUndefinedPrimary, type SqlConfig, type SqlNodeOptions, UNDEFINED_PRIMARY, unquoted } from './config.ts'

/** What the router needs to know of a node. An engine adds how to reach it. */
export interface SqlNodeSpec extends NodeSpec {
  readonly id: string
  readonly region: string | undefined
  readonly weight: number
  readonly balanced: boolean
  readonly declaredPrimary: boolean
  /** Whether the option `primary` names this node, alone or in a list of hosts. */
  readonly definesCluster: boolean
  /** The database that connections use, if the address names one. */
  readonly database?: string | undefined
  /** As in {@link Destination}. */
  readonly address?: string
  /** The user that connections log in as. */
  readonly user?: string | undefined
  /** Whether the application has given its own pool for this node. */
  readonly isGivenAsPool?: boolean
}

/** How a driver writes addresses. `C`: the options of its pool. `P`: its pool. */
export interface Addressing<C, P> {
  /** For messages: `postgres`, 5432 and `pg.Pool`, for example. */
  readonly scheme: string
  readonly port: number
  readonly poolName: string
  /** Checks the option `pool` of a node. */
  readonly pool: Kind
  /** Whether a node may have the option `directUrl`. */
  readonly hasDirectUrl?: boolean
  /** Tells a pool from an object of options. No `instanceof`: the application may use another copy of the driver. */
  isPool(address: object): boolean
  urlIn(config: C): string | undefined
  withUrl(config: C, url: string): C
  /** Returns one URL for each server that a text names. Throws {@link ConfigurationError}. */
  splitUrls(text: string): string[]
  /** The options that an empty URL of the primary stands for. `undefined`: it is a mistake. */
  byDefault?(): C | undefined
  destinationOf(options: SqlNodeOptions<C, P>): Destination
}

/** Where the driver would connect, after it has applied the URL, the environment's variables and its defaults. */
export interface Destination {
  /** `host:port`, or the place of a Unix socket. */
  readonly address: string
  readonly database: string | undefined
  readonly user: string | undefined
}

type Address<C, P> = string | P | SqlNodeOptions<C, P>
type Addresses<C, P> = SqlConfig<Address<C, P>>['nodes']

/** A server of the configuration, with exactly one of `url`, `config` and `pool` in its `options`. */
export interface Server<C, P> {
  readonly spec: SqlNodeSpec
  readonly options: SqlNodeOptions<C, P>
}

/** Lists the servers of a configuration, the primary first. Throws {@link ConfigurationError}, also if there is none. */
export function serversOf<C, P>(config: SqlConfig<Address<C, P>>, addressing: Addressing<C, P>): Server<C, P>[] {
  const servers = named(
    primaryServers(config.primary, addressing),
    [...serversIn(config.replicas, addressing), ...serversIn(config.nodes, addressing)],
    addressing,
  )
  if (servers.length > 0) return servers
  if (hasUndefinedPrimary(config)) throw new ConfigurationError(`no server is configured: ${UNDEFINED_PRIMARY}`)
  const url = `'${addressing.scheme}://…'`
  throw new ConfigurationError(
    `no server is configured; pass { primary: ${url}, replicas: [${url}] }, or { nodes: […] } to let Tidemark detect the roles`,
  )
}

/** Checks the address of a node that the application adds while it runs. Throws {@link ConfigurationError}. */
export function joiningServer<C, P>(address: Address<C, P>, addressing: Addressing<C, P>): Server<C, P> {
  const servers = named([], serversAt(address, addressing), addressing)
  if (servers.length !== 1) throw new ConfigurationError(`addNode() takes the address of one server, not of ${servers.length}`)
  return servers[0]!
}

/** Lists the servers of `replicas` or `nodes`. Leaves out variables that are empty or not set. */
export function serversIn<C, P>(addresses: Addresses<C, P>, addressing: Addressing<C, P>): SqlNodeOptions<C, P>[] {
  return (typeof addresses === 'string' ? [addresses] : (addresses ?? [])).flatMap(each => serversAt(each, addressing))
}

/** Returns the long form of an address. */
export function toOptions<C, P>(address: Address<C, P>, addressing: Addressing<C, P>): SqlNodeOptions<C, P> {
  if (typeof address === 'string') return { url: address }
  return isObject(address) && addressing.isPool(address) ? { pool: address as P } : (address as SqlNodeOptions<C, P>)
}

function primaryServers<C, P>(address: Address<C, P> | undefined, addressing: Addressing<C, P>): SqlNodeOptions<C, P>[] {
  const servers = serversAt(address, addressing)
  if (address === undefined || servers.length > 0) return servers
  const config = addressing.byDefault?.()
  if (config === undefined) throw new ConfigurationError("the primary's URL is empty; check the variable that should hold it")
  return [{ ...toOptions(address, addressing), url: undefined, config }]
}

function serversAt<C, P>(address: Address<C, P> | undefined, addressing: Addressing<C, P>): SqlNodeOptions<C, P>[] {
  if (address === undefined) return []
  const { scheme, port, poolName } = addressing
  const options = toOptions(address, addressing)
  if (!isObject(options as unknown))
    throw new ConfigurationError(`a server must be a URL, a ${poolName} or an object of options, not ${typeof options}`)

  checkOptions('a server', options, {
    url: unquoted({ ...TEXT, expected: `a URL such as ${scheme}://user:password@host:${port}/database` }),
    config: object(`an object of options for ${poolName}`),
    pool: addressing.pool,
    name: NAME,
    region: NAME,
    weight: number({ above: 0 }),
    balanced: FLAG,
    ...(addressing.hasDirectUrl && { directUrl: unquoted({ ...TEXT, expected: 'the URL of the server without its pooler' }) }),
  })

  const { url, config, pool, name } = options
  const given = [url, config, pool].filter(each => each !== undefined).length
  if (given === 0 && 'url' in options) return []

  if (given !== 1) {
    throw new ConfigurationError(
      `a server needs exactly one of url, config and pool, not ${given}: ${JSON.stringify(name ?? '(unnamed)')}`,
    )
  }

  const text = url ?? ((config && addressing.urlIn(config)) || undefined)
  if (typeof text !== 'string') return withDirectUrls([options], options, addressing)

  const servers = addressing.splitUrls(text).map((connectionString, index, all) => ({
    ...options,
    ...(url === undefined ? { config: addressing.withUrl(config!, connectionString) } : { url: connectionString }),
    ...(name !== undefined && all.length > 1 && { name: `${name}-${index + 1}` }),
  }))
  return withDirectUrls(servers, options, addressing)
}

/** One address may list several servers. Its `directUrl` must then list the same servers, in the same order. */
function withDirectUrls<C, P>(
  servers: SqlNodeOptions<C, P>[],
  { directUrl, balanced }: SqlNodeOptions<C, P> & { readonly directUrl?: string | undefined },
  addressing: Addressing<C, P>,
): SqlNodeOptions<C, P>[] {
  if (!directUrl || servers.length === 0) return servers
  if (balanced)
    throw new ConfigurationError('a balanced address leads to several servers, so it cannot have a directUrl; remove it')

  const urls = inDirectUrl(() => addressing.splitUrls(directUrl))
  if (urls.length !== servers.length) {
    throw new ConfigurationError(
      `directUrl must list as many servers as the address that it belongs to, which has ${servers.length}, not ${urls.length}; list them in the same order`,
    )
  }
  return servers.map((server, index) => ({ ...server, directUrl: urls[index] }))
}

/** Runs a check that all URLs share, and names the option in its error. */
export function inDirectUrl<T>(check: () => T): T {
  try {
    return check()
  } catch (error) {
    throw error instanceof ConfigurationError ? new ConfigurationError(`directUrl: ${error.message}`) : error
  }
}

function named<C, P>(
  primaries: readonly SqlNodeOptions<C, P>[],
  others: readonly SqlNodeOptions<C, P>[],
  addressing: Addressing<C, P>,
): Server<C, P>[] {
  if (primaries.some(({ balanced }) => balanced)) {
    throw new ConfigurationError('the primary cannot be balanced: several servers behind one address cannot all be the primary')
  }

  const names = new Set<string>()
  return [...primaries, ...others].filter(isFirstMention).map(options => {
    const { address, database, user } = addressing.destinationOf(options)
    const id = options.name ?? unusedName(address, database, names)
    if (names.has(id)) {
      throw new ConfigurationError(`two servers are called "${id}"; give them different names with { name: '…' }`)
    }
    names.add(id)
    const spec = {
      id,
      region: options.region,
      weight: options.weight ?? 1,
      balanced: options.balanced ?? false,
      // Any host of a list may be the primary. So none gets writes before the roles are known.
      declaredPrimary: primaries.length === 1 && primaries[0] === options,
      definesCluster: primaries.includes(options),
      address,
      database,
      user,
      isGivenAsPool: options.pool !== undefined,
    }
    return { spec, options }
  })
}

/**
 * False for an entry that only repeats an earlier one, such as the primary's URL among the replicas. Whether two
 * different entries lead to one server shows when it answers.
 */
function isFirstMention<C, P>(
  { url, config, pool, name }: SqlNodeOptions<C, P>,
  index: number,
  all: readonly SqlNodeOptions<C, P>[],
): boolean {
  const isSame = (other: SqlNodeOptions<C, P>) =>
    other.url === url && other.config === config && other.pool === pool && (name === undefined || other.name === name)
  return all.findIndex(isSame) === index
}

/** One address may lead to several servers: a pooler chooses by the database or by the user. */
function unusedName(address: string, database: string | undefined, names: ReadonlySet<string>): string {
  let name = names.has(address) ? `${address}/${database}` : address
  for (let count = 2; names.has(name); count++) name = `${address}/${database}-${count}`
  return name
}
