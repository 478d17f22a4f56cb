/** Asks for the server's limits on connections, which `sql/connections/read-pool-limit.ts` needs. It takes no privileges. */
import type { ConnectionLimit } from '../../sql/connections/read-pool-limit.ts'
import type { Row } from './internal-queries.ts'

const LIMITS = `SELECT @@max_connections AS of_server, @@max_user_connections AS of_user,
  (SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = SUBSTRING_INDEX(USER(), '@', 1)) AS own`
const CONNECTED = "SHOW GLOBAL STATUS LIKE 'Threads_connected'"

/** `query` must run as the write pool's user, whose account may have a limit of its own. */
export async function queryConnectionLimits(query: (sql: string) => Promise<readonly Row[]>): Promise<ConnectionLimit[]> {
  const [limits] = await query(LIMITS)
  const [connected] = await query(CONNECTED)

  const ofServer = { max: Number(limits?.of_server), used: Number(connected?.Value) }
  const ofUser = { max: Number(limits?.of_user), used: Number(limits?.own) }
  return [ofServer, ofUser].filter(({ max, used }) => max > 0 && used >= 0)
}
