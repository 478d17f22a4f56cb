/** Finds the tables whose reads a lagging standby cannot serve: those of the commits that it has not applied. */
import type pg from 'pg'
import { LATEST_WAIT_MS } from '../../../core/routing/wait-allowance.ts'
import type { Problem, ServerStatus } from '../../sql/admin/admin.ts'
import type { PostgresNodeSpec } from '../config.ts'
import type { Driver } from '../driver/driver.ts'
import { CHANGES, linesOf, MAY_READ_LOG } from '../server/grants/table-log-grants.ts'
import { FILES_QUERY, type FileRow, TableFiles } from '../server/wal/table-files.ts'
import { type Inspection, onConnection } from './inspect.ts'

const MAX_NAMED = 8
const EVERYTHING = 'all tables (DDL)'

/** For each table, the number of commits. */
export type LackingTables = ReadonlyMap<string, number>

interface Inspected {
  readonly spec: PostgresNodeSpec
  readonly inspection: Inspection
}

/** By the id of each standby. It is empty unless the primary's log can be read. Never rejects. */
export async function findLackingTables(servers: readonly Inspected[], driver: Driver): Promise<Map<string, LackingTables>> {
  const answered = servers.flatMap(({ spec, inspection }) => ('facts' in inspection ? [{ spec, ...inspection.facts }] : []))
  const [primary, ...otherPrimaries] = answered.filter(({ recovering }) => !recovering)
  const found = new Map<string, LackingTables>()
  if (primary === undefined || otherPrimaries.length > 0 || answered.length === 1) return found

  await onConnection(primary.spec, driver, async client => {
    if (!(await client.query<{ may_read: boolean }>(`select ${MAY_READ_LOG} as may_read`)).rows[0]!.may_read) return
    for (const { spec, replayed } of answered)
      if (replayed !== undefined) found.set(spec.id, await committedSince(client, replayed))
  }).catch(() => {}) // Any problem of the primary has a finding of its own.
  return found
}

/** The function returns at most 2 MB of the log, which is enough for a sample. */
async function committedSince(client: pg.Client, lsn: string): Promise<LackingTables> {
  const { rows } = await client.query<{ records: string | null }>(`select records from ${CHANGES}($1)`, [lsn])
  const lines = linesOf(rows[0]!.records)
  const changes = lines.filter(([kind, , file]) => kind === 'change' && file !== '?')
  const files = new TableFiles()
  files.learn((await client.query<FileRow>(FILES_QUERY, [[...new Set(changes.map(([, , file]) => file))].join(',')])).rows)

  const changesOf = Map.groupBy(changes, ([, xid]) => xid)
  const commits = new Map<string, number>()
  for (const [kind, xid, , , ...subtransactions] of lines) {
    if (kind !== 'commit') continue
    const own = [xid, ...subtransactions].flatMap(each => changesOf.get(each) ?? [])
    const scopes = own.flatMap(([, , file, flag]) => files.tablesOf(file!, flag === 'i') ?? EVERYTHING)
    for (const table of new Set(scopes.map(scope => scope.replace(/^table:/, ''))))
      commits.set(table, (commits.get(table) ?? 0) + 1)
  }
  return commits
}

/** The finding for a standby whose lag is longer than reads wait, or too long to have been measured. */
export function lackingTablesProblems(tables: LackingTables | undefined, { usable, stalenessMs }: ServerStatus): Problem[] {
  const isClose = stalenessMs !== undefined && stalenessMs <= LATEST_WAIT_MS
  if (tables === undefined || tables.size === 0 || !usable || isClose) return []

  const named = [...tables].toSorted(([, a], [, b]) => b - a).map(([table, commits]) => `${table} (${commits})`)
  const more = named.length > MAX_NAMED ? ` and ${named.length - MAX_NAMED} more` : ''
  return [
    {
      severity: 'note',
      found: `has not applied commits to ${named.slice(0, MAX_NAMED).join(', ')}${more}`,
      why: 'with the guarantee latest, it cannot serve reads of these tables, so they usually run on the primary',
      advice: 'reduce the lag, or move columns that change often, such as counters, into tables of their own',
    },
  ]
}
