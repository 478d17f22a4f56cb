/** A database in which `tidemark grants` has run can be dumped and restored, in each way that docs/operation/objects.md names. */
import { execFile } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { grantsFor } from '../../../src/engines/postgres/server/grants/grants.ts'
import { tableLogGrantsFor } from '../../../src/engines/postgres/server/grants/table-log-grants.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'

const TABLE = `SET ROLE owner; CREATE TABLE notes AS SELECT 'kept' AS body; GRANT SELECT ON notes TO app; RESET ROLE`
const PAGE = readFileSync(join(import.meta.dirname, '../../../docs/operation/objects.md'), 'utf8')
const RECIPE = /```sh\n(pg_restore -l [^`]+)```/.exec(PAGE)![1]!

let cluster: Cluster
let programs: string
let databases = 0
const folder = mkdtempSync(join(tmpdir(), 'tidemark-restore-'))

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
  for (const role of ['owner', 'app', 'backup']) await cluster.query('primary', `CREATE ROLE ${role} LOGIN PASSWORD 'secret'`)
  await cluster.query('primary', 'GRANT pg_read_all_data TO backup')
  const [row] = await cluster.query<{ setting: string }>('primary', "SELECT setting FROM pg_config WHERE name = 'BINDIR'")
  programs = row!.setting
})
beforeEach(({ skip }) =>
  skip(!existsSync(join(programs, 'pg_restore')), 'SKIPPED: these programs of PostgreSQL have no pg_restore'),
)
afterAll(async () => {
  await cluster?.close()
  rmSync(folder, { recursive: true, force: true })
})

function urlOf(database: string, user?: string): string {
  const login = user === undefined ? {} : { username: user, password: 'secret' }
  return Object.assign(new URL(cluster.url('primary')), { pathname: database, ...login }).href
}

async function run(database: string, ...statements: string[]) {
  const client = new pg.Client(urlOf(database))
  await client.connect()
  try {
    let rows: unknown[] = []
    for (const sql of statements) rows = (await client.query(sql)).rows
    return rows
  } finally {
    await client.end()
  }
}

async function newDatabase(): Promise<string> {
  const name = `app${++databases}`
  await cluster.query('primary', `CREATE DATABASE ${name} OWNER owner`)
  return name
}

function shell(script: string, URL: string) {
  const env = { ...process.env, URL, PATH: `${programs}${delimiter}${process.env.PATH}` }
  return promisify(execFile)('bash', ['-euo', 'pipefail', '-c', script], { cwd: folder, env })
}

/** Dumps a database with these rights, as a role that can only read. Resolves to what `restore` makes of the table. */
async function restored(rights: string[], restore: string, user?: string, dumpOptions = '') {
  const [from, to] = [await newDatabase(), await newDatabase()]
  await run(from, TABLE, ...rights)
  await shell(`pg_dump -Fc ${dumpOptions} -f app.dump "$URL"`, urlOf(from, 'backup'))
  await shell(restore, urlOf(to, user))
  return run(to, "SELECT body, has_table_privilege('app', 'notes', 'SELECT') AS granted FROM notes")
}

const PLAIN = 'pg_restore --single-transaction -d "$URL" app.dump'
const BOTH = [grantsFor(['app']), tableLogGrantsFor(['app'])]

test('a superuser restores everything', async () => {
  expect(await restored(BOTH, PLAIN)).toEqual([{ body: 'kept', granted: true }])
})

test('the owner restores it without owners and grants', async () => {
  const restore = PLAIN.replace('-d', '--no-owner --no-acl -d')
  expect(await restored(BOTH, restore, 'owner', '--exclude-extension=pg_walinspect')).toEqual([{ body: 'kept', granted: false }])
})

test("the owner keeps its grants by the page's commands, and needs them", async () => {
  const restore = RECIPE.replace('postgres://owner@db-1/app', '"$URL"')
  expect(await restored(BOTH, restore, 'owner')).toEqual([{ body: 'kept', granted: true }])
  await expect(restored(BOTH, PLAIN, 'owner')).rejects.toThrow(/tidemark_/)
})

test('with pg_monitor instead, the owner restores everything', async () => {
  expect(await restored(['GRANT pg_monitor TO app'], PLAIN, 'owner')).toEqual([{ body: 'kept', granted: true }])
})
