import type { Servers } from './servers.js'

/**
 * The relation `here`, for a FROM clause. A read of a view uses a replica only within a second of a check of the catalog, which
 * a busy machine rarely manages. So on PostgreSQL this avoids the view. It names a table, because the proxy sends other
 * reads to the primary.
 */
export function hereOn({ engine }: Servers): string {
  return engine === 'postgres' ? '(SELECT inet_server_port() AS port FROM (SELECT count(*) FROM notes) AS one) AS here' : 'here'
}
