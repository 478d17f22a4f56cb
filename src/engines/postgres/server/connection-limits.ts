/** The query for the server's limits on connections, which `sql/connections/read-pool-limit.ts` needs. It takes no privileges. */
import { literal } from './grants/grants.ts'

const setting = (name: string) => `coalesce(pg_catalog.current_setting('${name}', true)::int, 0)`
const countOf = (condition: string) => `(SELECT pg_catalog.count(*)::int FROM pg_catalog.pg_stat_activity a WHERE ${condition})`

/** Has a row with `max` and `used` for the server, and for the database and `user` if they have a limit of their own. */
export function connectionLimitsQuery(user: string | undefined): string {
  return `
    SELECT ${setting('max_connections')} - ${setting('superuser_reserved_connections')} - ${setting('reserved_connections')} AS max,
      ${countOf('a.datid IS NOT NULL')} AS used
    UNION ALL
    SELECT d.datconnlimit, ${countOf('a.datid = d.oid')}
    FROM pg_catalog.pg_database d WHERE d.datname = pg_catalog.current_database() AND d.datconnlimit >= 0
    UNION ALL
    SELECT r.rolconnlimit, ${countOf('a.usesysid = r.oid')}
    FROM pg_catalog.pg_roles r WHERE r.rolname = ${user === undefined ? 'session_user' : literal(user)} AND r.rolconnlimit >= 0`
}
