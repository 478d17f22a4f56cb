/**
 * Names the present incarnation of a server by the time of its start.
 *
 * **Neither source suffices alone.** `Uptime` is exact, but the server collects all its status variables to report it, which is too
 * dear for a poll. `UUID_SHORT()` is cheap and contains the start, but every 2^24 calls, ours or the application's, carry into
 * those bits. That would look like a restart.
 *
 * **The rule.** Those bits only say when to ask for `Uptime`: whenever they have a new value. The repeated query returns both with
 * the position, so all three describe one server, even behind a proxy.
 */
import { RecentMap } from '../../../../core/support/recent-map.ts'
import { isServerError } from '../../driver/driver-errors.ts'
import { POSITION, type Row, type RunQuery, withStart } from '../../server/internal-queries.ts'

const MAX_SERVERS = 1_000

/** The corrected columns, by the column `life` as the server has sent it. */
const starts = new RecentMap<string, Row>(MAX_SERVERS)

/** Sends `POSITION`, and completes the answer as {@link withExactStart} does. */
export async function queryPositionRow(query: RunQuery): Promise<Row> {
  const [row] = await query(POSITION)
  return withExactStart(query, POSITION, row!)
}

/**
 * Completes `row`, the answer to `sql`, which is `POSITION` or `CHECK`. The result may be a newer answer to that query. A server that
 * refuses to tell its uptime is named by `UUID_SHORT()` alone. `needsCommits`: asks again if the server had not committed yet,
 * which matters only for the choice of a primary.
 */
export async function withExactStart(query: RunQuery, sql: string, row: Row, needsCommits = false): Promise<Row> {
  if (row.life == null) return row

  const known = starts.get(row.life)
  const isOutdated = needsCommits && known?.commits === '0'
  if (known !== undefined && !isOutdated) return { ...row, ...known }

  const [answer = row] = await query(withStart(sql)).catch(error => (isServerError(error) ? [] : Promise.reject(error)))
  const start = answer === row && known !== undefined ? known : { life: exactLife(answer), commits: answer.commits }
  starts.set(answer.life!, start)
  return { ...answer, ...start }
}

/** The last part of `life` has a byte of the server ID, and then 32 bits for the start plus the number of carries. */
function exactLife({ life, now, uptime }: Row): string {
  if (now == null || uptime == null) return life!

  const startedAt = BigInt.asUintN(32, BigInt(now) - BigInt(uptime))
  return life!.replace(/\d+$/, bits => String(((BigInt(bits) >> 32n) << 32n) | startedAt))
}
