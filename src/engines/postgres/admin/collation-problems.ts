/** The finding of `tidemark status` for a replica that may sort text differently: see `server/collations.ts`. */
import type { ExaminedServer, Problem } from '../../sql/admin/admin.js'
import { collationDifference } from '../server/collations.js'
import type { Inspection } from './inspect.js'

/** Adds the finding to the server's own. `group`: the inspections of all servers of its cluster. */
export function withCollationProblem(server: ExaminedServer, own: Inspection, group: readonly Inspection[]): ExaminedServer {
  const primary = group.flatMap(each => ('facts' in each && !each.facts.recovering ? [each.facts] : []))[0]
  if (primary === undefined || !('facts' in own) || !own.facts.recovering) return server

  const difference = collationDifference(own.facts.collations ?? {}, primary.collations ?? {})
  if (difference === undefined) return server

  const problem: Problem = {
    severity: 'warning',
    found: `has ${difference}`,
    why: 'if the two versions sort text differently, index lookups on the replica miss rows that exist',
    advice: 'run it on the same operating system and ICU versions as the primary, or remove it',
  }
  return { ...server, problems: (...state) => [...server.problems(...state), problem] }
}
