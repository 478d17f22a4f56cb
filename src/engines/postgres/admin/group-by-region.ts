import type { PostgresNodeSpec } from '../config.ts'
import type { Inspection } from './inspect.ts'

export interface Server {
  readonly spec: PostgresNodeSpec
  readonly inspection: Inspection
}

export interface Group {
  /**
   * The region's number, as text. A URL does not tell the region's name. `undefined`: there is only one region, or these
   * servers have never answered.
   */
  readonly region: string | undefined
  readonly servers: readonly Server[]
}

/**
 * Groups servers by region. The servers of one region share a system identifier, which PostgreSQL gives to a primary
 * and its standbys. Every region has the table `tidemark_regions`. If no server has it, different identifiers come
 * from a wrong URL, not from regions. Then all servers stay in one group.
 *
 * `systems` remembers each server's identifier for later calls, when the server may not answer. The last group has
 * the servers that have never answered.
 */
export function groupByRegion(servers: readonly Server[], systems: Map<string, string>): readonly Group[] {
  const facts = servers.flatMap(({ spec, inspection }) => ('facts' in inspection ? [{ id: spec.id, ...inspection.facts }] : []))
  for (const { id, system } of facts) systems.set(id, system)
  const found = new Set(systems.values())
  if (found.size < 2 || (facts.length > 0 && facts.every(({ region }) => region === undefined)))
    return [{ region: undefined, servers }]
  const groups = [...found, undefined].map((system, index) => ({
    region: system === undefined ? undefined : String(index + 1),
    servers: servers.filter(({ spec }) => systems.get(spec.id) === system),
  }))
  return groups.filter(group => group.servers.length > 0)
}
