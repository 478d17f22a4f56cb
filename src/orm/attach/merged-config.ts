import type { AttachOptions } from './options.js'
import type { DriverOptions, OrmSettings } from './orm-engine.js'

/** These options lead to one server. All others, such as the login and TLS, apply to replicas too. */
const ADDRESS = ['host', 'port', 'socketPath', 'stream']

/** The options of `tidemark()`: the ORM's settings, then `limits` in the driver's words, then the options of `attach()`. */
export function mergedConfig(settings: OrmSettings, limits: DriverOptions, options: AttachOptions): AttachOptions {
  const overrides = { ...limits, ...pick(options.pool ?? {}) }
  const shared = pick(settings.primary, name => !ADDRESS.includes(name))

  const servers = {
    primary: { config: pick(settings.primary, name => ADDRESS.includes(name)) },
    replicas: settings.replicas.map(replica => ({ config: pick(replica, name => !(name in overrides)) })),
  }
  const listsAllServers = options.nodes !== undefined || options.regions !== undefined

  return {
    ...(!listsAllServers && servers),
    connectTimeoutMs: settings.limits.acquireMs,
    ...pick(options),
    pool: { ...shared, ...overrides },
  }
}

/** Also drops options that are `undefined`, so that they override nothing. */
function pick(options: object, isWanted = (_name: string) => true): DriverOptions {
  return Object.fromEntries(Object.entries(options).filter(([name, value]) => value !== undefined && isWanted(name)))
}
