import { isObject } from '../../../core/support/describe-value.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { HAS_READERS, READER_OPTIONS } from '../../../engines/sql/connections/separate-pools.ts'
import { REPLACES_READ_POOL } from '../../../engines/sql/pool/read-pool.ts'
import type { AttachOptions } from '../contract/options.ts'
import type { DriverOptions, OrmSettings } from '../contract/orm-engine.ts'
import { keepsRouting } from './kept-routing.ts'

/** These options lead to one server. All others, such as the login and TLS, apply to replicas too. */
const ADDRESS = ['host', 'port', 'socketPath', 'stream']

/** What an entry of `replicas` may say of a server whose address comes from the ORM. */
const ADDITIONS = ['directUrl', 'balanced']

/** Returns an instance's limits in the driver's words. */
type LimitsOf = (settings: OrmSettings) => DriverOptions

/** The options of `tidemark()`: the ORM's settings, then its limits, then the options of `attach()`. */
export function mergedConfig(settings: OrmSettings, limitsOf: LimitsOf, options: AttachOptions): AttachOptions {
  const given = pick(options.pool ?? {})
  const overrides = { ...limitsOf(settings), ...given }
  const listsAllServers = options.nodes !== undefined || options.regions !== undefined

  // A reader must not inherit an option that only the writer has, such as a timeout or a pool size.
  const usesOwnPrimary = !listsAllServers && (options.primary === undefined || lacksAddress(options.primary))
  const readers = settings.onlyReader === undefined ? settings.readers : [settings.onlyReader]
  // To mysql2, an empty password is none.
  const isWritersOwn = (name: string) => usesOwnPrimary && readers?.some(({ primary }) => (primary[name] ?? '') === '')
  const isOfPrimary = (name: string) => ADDRESS.includes(name) || (isWritersOwn(name) === true && !(name in overrides))
  const shared = pick(settings.primary, name => !isOfPrimary(name))

  const replicaAt = (replica: DriverOptions, index: number) => {
    const reader = settings.readers?.[index]
    if (reader === undefined) return { config: pick(replica, name => !(name in overrides)) }
    return { config: ownPoolOptions({ ...reader, primary: replica }, limitsOf, options) }
  }
  const servers = { primary: { config: pick(settings.primary, isOfPrimary) }, replicas: settings.replicas.map(replicaAt) }

  return {
    ...(!listsAllServers && servers),
    ...(settings.limits && { connectTimeoutMs: settings.limits.acquireMs }),
    ...pick(options, name => name !== 'keepRouting' && name !== 'readers'),
    ...(!listsAllServers && withOrmAddresses(options, servers)),
    pool: { ...shared, ...overrides, ...forReadPool(settings, limitsOf, options) },
  }
}

/** One instance's options for a pool of its own. The option `pool` of `attach()` overrides them. */
export function ownPoolOptions(settings: OrmSettings, limitsOf: LimitsOf, options: AttachOptions): DriverOptions {
  return without({ ...pick(settings.primary), ...limitsOf(settings) }, pick(options.pool ?? {}))
}

function forReadPool(settings: OrmSettings, limitsOf: LimitsOf, options: AttachOptions): DriverOptions {
  const { onlyReader, replicas } = settings
  if (onlyReader !== undefined) return { [READER_OPTIONS]: ownPoolOptions(onlyReader, limitsOf, options) }
  if (settings.readers !== undefined) return { [HAS_READERS]: true }
  return replicas.length > 0 && !keepsRouting(options) ? { [REPLACES_READ_POOL]: true } : {}
}

interface OrmServers {
  readonly primary: object
  readonly replicas: readonly object[]
}

/** Completes each server that has one of the {@link ADDITIONS}, but no address, with the ORM's address. */
function withOrmAddresses(options: AttachOptions, servers: OrmServers): object {
  const { primary, replicas } = options
  // The same options must work where the application has no replica, as in development.
  const mayLackReplicas = options.readers !== undefined || (options.keepRouting && servers.replicas.length === 0)

  const completeReplica = (replica: unknown, index: number) => {
    if (!lacksAddress(replica)) return replica
    if (index < servers.replicas.length) return { ...servers.replicas[index], ...replica }
    if (mayLackReplicas) return undefined

    const addition = 'directUrl' in replica ? 'a directUrl' : 'the option balanced'
    throw new ConfigurationError(`attach(): replicas[${index}] has ${addition}, but the ORM has no such replica; add its url`)
  }

  return {
    ...(lacksAddress(primary) && { primary: { ...servers.primary, ...primary } }),
    ...(Array.isArray(replicas) && { replicas: replicas.map(completeReplica) }),
  }
}

function lacksAddress(server: unknown): server is object {
  return isObject(server) && ADDITIONS.some(name => name in server) && !['url', 'config', 'pool'].some(name => name in server)
}

/** Keeps symbols, and options that are `undefined`. */
function without(options: DriverOptions, unwanted: DriverOptions): DriverOptions {
  const rest = { ...options }
  for (const name of Object.keys(unwanted)) delete rest[name]
  return rest
}

/** Also drops options that are `undefined`, so that they override nothing. */
function pick(options: object, isWanted = (_name: string) => true): DriverOptions {
  return Object.fromEntries(Object.entries(options).filter(([name, value]) => value !== undefined && isWanted(name)))
}
