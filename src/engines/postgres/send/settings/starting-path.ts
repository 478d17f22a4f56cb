/**
 * Compares a client's `search_path` with the one that connections start with.
 *
 * Some libraries set the path at every checkout. Another path changes what names mean, so it pins the client. The starting
 * path changes nothing, so it travels with the client (`carried-settings.ts`). It is still applied to each statement,
 * because only one connection was sampled: behind a pooler, the next server session may have another path.
 */
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import { ConnectionView } from '../../server/settings/connection-view.ts'
import { parseSearchPath } from '../../statement/index.ts'

/** The path of a new connection to the primary, after the application's setup. `undefined`: none has been opened yet. */
export function startingPath({ primary }: Cluster): string | undefined {
  const view = primary?.views.application
  return view instanceof ConnectionView ? view.pathSetting : undefined
}

/** Whether both name the same schemas in the same order, in any spelling. */
export function isSamePath(one: string, other: string): boolean {
  return JSON.stringify(parseSearchPath(one)) === JSON.stringify(parseSearchPath(other))
}

/** Tells the operator how to make connections start with `path`. */
export function adviceForPath(path: string, starting: string): string {
  const schemas = parseSearchPath(path).map(schema =>
    /^[a-z_][a-z\d_]*$/.test(schema) ? schema : `"${schema.replaceAll('"', '""')}"`,
  )
  // The server splits `options` at whitespace, unless a backslash precedes it.
  const options = `-c search_path=${schemas.join(',').replace(/[\\\s]/g, '\\$&')}`

  return (
    `Connections start with ${starting}. If all clients use the same path, start with it: pool: { options: ${JSON.stringify(options)} }, ` +
    `or behind a pooler ALTER ROLE … SET search_path = ${schemas.join(', ')}. Otherwise use SET LOCAL in a read-only transaction`
  )
}
