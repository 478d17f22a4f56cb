/** Asks a server how it converts times to named zones. An application's user may not read the time zone tables themselves. */
import type { RunQuery } from './internal-queries.ts'

/** `Intl` lists one name for each zone. Of the aliases, these few show whether the tables have the old and the new ones. */
const OTHER_NAMES = ['SYSTEM', 'UTC', 'US/Eastern', 'Asia/Kolkata', 'Europe/Kyiv']

export const zoneNames = (): string[] => [...new Set([...OTHER_NAMES, ...Intl.supportedValuesOf('timeZone')])]

/** Five years around the present. Two releases of the tables differ from the day on which a new rule applies. */
const FIRST_DAY = `${new Date().getUTCFullYear() - 3}-01-01`
const DAYS = Array.from({ length: 60 }, (_, month) => 1 + month * 30)

const tableOf = (values: readonly (string | number)[]) => values.map(value => `SELECT ${value} AS v`).join(' UNION ALL ')

/** Resolves to a checksum for each of the zones that the server knows. */
export async function queryZones(query: RunQuery, names: readonly string[]): Promise<Map<string, string>> {
  const moment = `DATE '${FIRST_DAY}' + INTERVAL days.v DAY`
  // The server searches its tables again each time for a zone that it lacks. The inner LIMIT makes it do so only once.
  const rows = await query(
    `SELECT zones.v AS name, SUM(days.v * TIMESTAMPDIFF(MINUTE, ${moment}, CONVERT_TZ(${moment}, '+00:00', zones.v))) AS total
    FROM (SELECT v FROM (${tableOf(names.map(name => `'${name}'`))}) AS asked
      WHERE CONVERT_TZ('${FIRST_DAY}', '+00:00', v) IS NOT NULL LIMIT 10000) AS zones, (${tableOf(DAYS)}) AS days
    GROUP BY zones.v LIMIT 10000`,
  )
  return new Map(rows.map(({ name, total }) => [name!, total!]))
}
