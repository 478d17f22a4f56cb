/** What docs/operation/objects.md tells users to run, and a database with the objects that it lists. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { postgresTokenStore, tidemark } from '../../src/engines/postgres/index.ts'
import { CREATE_REGION_TABLE } from '../../src/engines/postgres/regions/region-table.ts'
import { authQueryGrantsFor } from '../../src/engines/postgres/server/grants/auth-query-grants.ts'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import { tableLogGrantsFor } from '../../src/engines/postgres/server/grants/table-log-grants.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { SECRET, until } from './database.ts'
import { PATIENCE_MS } from './patience.ts'

export const PAGE = readFileSync(join(import.meta.dirname, '../../docs/operation/objects.md'), 'utf8')

const guide = readFileSync(join(import.meta.dirname, '../../docs/start.md'), 'utf8')
const removal = PAGE.split('\n## ').find(section => section.startsWith("Remove Tidemark's objects"))!

const blocks = [...removal.matchAll(/```sql\n([^`]+)```/g)].map(([, sql]) => sql!)
export const REMOVAL = { eachDatabase: blocks[0]!, once: blocks[1]!, mysql: blocks[2]! }

/** The properties that the guide adds to a tool's configuration, as JavaScript. */
export function filterFor(tool: string): string {
  return new RegExp(`^\\| ${tool} \\| \`(.+)\` \\|$`, 'm').exec(guide)![1]!
}

export const CREATE_APP = "CREATE USER app PASSWORD 'app'"
export const PATIENT = { guarantee: 'read-your-writes', secret: SECRET, pollTimeoutMs: PATIENCE_MS, storeTimeoutMs: PATIENCE_MS }

/** The URLs of one database, for the superuser and for its owner. */
export interface Logins {
  readonly admin: string
  readonly app: string
}

export async function createDatabase(cluster: Cluster, name: string): Promise<Logins> {
  await cluster.query('primary', `CREATE DATABASE ${name} OWNER app`)
  const admin = Object.assign(new URL(cluster.url('primary')), { pathname: name }).href
  return { admin, app: Object.assign(new URL(admin), { username: 'app', password: 'app' }).href }
}

export async function onClient<R>(url: string, work: (client: pg.Client) => Promise<R>): Promise<R> {
  const client = new pg.Client(url)
  await client.connect()
  return work(client).finally(() => client.end())
}

export const runSql = (url: string, sql: string) => onClient(url, async client => (await client.query(sql)).rows)

export async function createAllObjects({ admin, app }: Logins): Promise<void> {
  await runSql(admin, [grantsFor, tableLogGrantsFor, authQueryGrantsFor].map(sqlFor => sqlFor(['app'])).join('\n'))
  await runSql(app, CREATE_REGION_TABLE)

  await using db = await tidemark({ ...PATIENT, primary: app, store: postgresTokenStore(), logger: { warn() {} } })
  db.canary({ everyMs: 100 })
  await db.session(undefined, { user: 'ann' }).query("INSERT INTO tidemark_regions VALUES ('a', '0/0')")

  const TABLES = "SELECT FROM pg_tables WHERE tablename IN ('tidemark_canary', 'tidemark_positions')"
  await onClient(app, client => until(async () => (await client.query(TABLES)).rowCount === 2, 'the tables exist'))
}
