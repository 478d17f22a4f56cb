/** PostgreSQL for `tidemark status`. The servers may belong to several regions. */
import type { Admin, AdminConfig, ServerGroup } from '../../sql/admin/admin.ts'
import { authorityUrls } from '../connections/authority.ts'
import { loadDriver } from '../driver/driver.ts'
import { nodeSpecs } from '../node-specs.ts'
import { tidemark } from '../tidemark.ts'
import { groupByRegion } from './group-by-region.ts'
import { inspect } from './inspect.ts'
import { findLackingTables } from './lacking-tables.ts'
import { findLateRegions } from './late-regions.ts'
import { ADVICE, examined } from './server-problems.ts'

/** Throws `ConfigurationError` for URLs that cannot be used. */
export function postgresAdmin(urls: readonly string[], config: AdminConfig): Admin {
  if (config.authority !== undefined) authorityUrls(config.authority)
  const specs = nodeSpecs({ ...config, nodes: urls })
  /** The system identifier of each server that has answered once. */
  const systems = new Map<string, string>()

  async function examine(): Promise<ServerGroup[]> {
    const driver = await loadDriver()
    const all = await Promise.all(specs.map(async spec => ({ spec, inspection: await inspect(spec, driver) })))
    const groups = groupByRegion(all, systems)
    const late = await findLateRegions(all, driver)
    const lacking = await Promise.all(groups.map(({ servers }) => findLackingTables(servers, driver)))
    const others = groups.filter(({ region }) => region !== undefined).length - 1
    return groups.map(({ region, servers }, index) => ({
      region,
      servers: servers.map(({ spec, inspection }) =>
        examined(spec.id, inspection, region === undefined ? undefined : { others, late }, lacking[index]!.get(spec.id)),
      ),
      open: () => tidemark({ ...config, nodes: servers.map(({ spec }) => ({ name: spec.id, config: spec.clientConfig })) }),
    }))
  }
  return { advice: ADVICE, examine }
}
