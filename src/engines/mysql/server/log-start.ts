/**
 * Finds where the binary log of a MariaDB replica begins.
 *
 * Suppose that the primary was A, then B, and is A again. A replica that was seeded from a dump after B's term, and one that
 * has skipped that term, have the same GTID variables: both name only A. But only the first one's log begins after B's commits.
 *
 * Each file opens with a `Gtid_list` of all that was logged before. If the oldest file's list names an origin, that origin's
 * first transaction was purged, and may be of any age.
 */
import { parseGtids } from './gtid-set.ts'
import type { Row, RunQuery } from './internal-queries.ts'

/** The number of each origin's first transaction in the log, up to the first replicated one of each domain. 0 if it was purged. */
export type LogStart = ReadonlyMap<string, bigint>

/** The loading of a dump may fill the log's first gigabytes, and an event shows its whole statement. So the search is limited. */
const EVENTS_PER_PAGE = 32
const MAX_PAGES = 32
const MAX_CHARACTERS = 1_000_000

/**
 * Needs BINLOG MONITOR. `undefined`: the server has refused. `row`: its answer to `POSITION`. `isRefusal`: whether an error comes
 * from the server. Others are thrown.
 */
export async function queryLogStart(
  query: RunQuery,
  row: Row,
  isRefusal: (error: unknown) => boolean,
): Promise<LogStart | undefined> {
  const server = row.own!.split('-')[1]
  const replicatedDomains = (origins: Iterable<string>) =>
    new Set([...origins].filter(origin => !origin.endsWith(`-${server}`)).map(origin => origin.split('-')[0]))
  const wanted = replicatedDomains(parseGtids(row.logged ?? '').keys())

  const start = new Map<string, bigint>()
  try {
    for await (const page of firstPages(query)) {
      for (const [origin, number] of page.flatMap(gtidsIn)) if (!start.has(origin)) start.set(origin, number)
      const found = replicatedDomains(start.keys())
      if ([...wanted].every(domain => found.has(domain))) break
    }
    return start
  } catch (error) {
    if (isRefusal(error)) return undefined
    throw error
  }
}

/** The events of the log in their order, as far as the limits allow. A page begins with the last event of the one before. */
async function* firstPages(query: RunQuery): AsyncGenerator<readonly Row[]> {
  let pages = 0
  let characters = 0
  for (const { Log_name: file } of await query('SHOW BINARY LOGS')) {
    // How to escape these depends on the connection's sql_mode.
    if (/['\\]/.test(file!)) return

    let from: Row[string] = '4'
    while (from != null) {
      if (++pages > MAX_PAGES || characters > MAX_CHARACTERS) return
      const page: readonly Row[] = await query(`SHOW BINLOG EVENTS IN '${file}' FROM ${from} LIMIT ${EVENTS_PER_PAGE}`)
      yield page
      for (const { Info } of page) characters += Info?.length ?? 0
      from = page[EVENTS_PER_PAGE - 1]?.Pos
    }
  }
}

/** A `Gtid` event shows `BEGIN GTID 0-1-7 cid=9` or the like, and a `Gtid_list` shows `[0-1-7,1-2-40]`. */
function gtidsIn({ Event_type: type, Info: info }: Row): [origin: string, number: bigint][] {
  if (type !== 'Gtid' && type !== 'Gtid_list') return []
  const gtids = [...(info ?? '').matchAll(/(\d+-\d+)-(\d+)/g)]
  return gtids.map(([, origin, number]) => [origin!, type === 'Gtid' ? BigInt(number!) : 0n])
}
