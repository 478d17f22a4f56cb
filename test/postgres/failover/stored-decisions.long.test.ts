/** Decisions on the primary harm no database, and those of older releases are understood and removed. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { storeDecision, tidyDecisions } from '../../../src/engines/postgres/connections/internal/store-decision.ts'
import { parseStored, STORED } from '../../../src/engines/postgres/server/decisions.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'

/** An older release stores decision 3 as the large object `DECISION + 3`, and the timeline 2.001 as `RENUMBERING_2_001`. */
const DECISION = 1_953_064_000
const RENUMBERING_2_001 = 1_954_100_021

let cluster: Cluster
let primary = 'primary'

const urlAs = (username: string, node = primary) =>
  Object.assign(new URL(cluster.url(node)), { username, password: 'secret' }).href
const sql = <R extends object>(text: string) => cluster.query<R & pg.QueryResultRow>(primary, text)
const createRole = (name: string) => sql(`CREATE ROLE ${name} LOGIN PASSWORD 'secret' IN ROLE pg_monitor`)
const openAs = (user: string) =>
  openWaiting(cluster, { nodes: cluster.nodes.map(name => ({ name, url: urlAs(user, name) })), pollIntervalMs: 50 })
const stored = async () => parseStored((await sql<{ stored: string }>(`SELECT ${STORED}`))[0]!.stored).all
const objects = async () =>
  (await sql<{ oid: number }>('SELECT oid FROM pg_largeobject_metadata ORDER BY 1')).map(({ oid }) => oid)
const hasNote = async (role: string) =>
  (await sql(`SELECT FROM pg_db_role_setting WHERE setrole = '${role}'::regrole`)).length > 0

async function as<T>(user: string, work: (client: pg.Client) => Promise<T>): Promise<T> {
  const client = new pg.Client(urlAs(user))
  await client.connect()
  return work(client).finally(() => client.end())
}

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await createRole('app')
  await sql("CREATE ROLE backup LOGIN PASSWORD 'secret' IN ROLE pg_read_all_data")
})
afterAll(() => cluster?.close())
beforeEach(async () => {
  await sql('SELECT count(lo_unlink(oid)) FROM pg_largeobject_metadata')
  await sql('DELETE FROM pg_db_role_setting')
})

test('of decisions that are stored at once, the greatest number and all new numbers of timelines stay', async () => {
  const renumberedIds = Array.from({ length: 12 }, (_, i) => Number(`${i + 2}.001`))
  for (let i = 0; i < renumberedIds.length; i += 4) {
    const decisions = renumberedIds.slice(i, i + 4).map((timelineId, n) => ({ number: i + 4 - n, epoch: timelineId }))
    await Promise.all(decisions.map(decision => as('app', client => storeDecision(client, decision))))
  }
  expect(await stored()).toEqual({ number: 12, renumberedIds })
})

test('a decision counts only if its role may connect to the database, also if that role has set another one', async () => {
  await createRole('stranger')
  await as('stranger', async client => {
    await client.query('SET ROLE pg_monitor')
    await storeDecision(client, { number: 7 })
  })
  expect((await stored()).number).toBe(7)
  await sql('REVOKE CONNECT ON DATABASE postgres FROM PUBLIC')
  const { number } = await stored()
  await sql('GRANT CONNECT ON DATABASE postgres TO PUBLIC')
  expect(number).toBe(0)
})

test('the role that has decided can be dropped, and the decision stays with the next role', async () => {
  await createRole('yesterday')
  await as('yesterday', client => storeDecision(client, { number: 4, epoch: 2.001 }))
  await using _db = await openAs('app')
  await until(() => hasNote('app'), 'the next role has the decision')
  await sql('DROP ROLE yesterday')
  expect(await stored()).toEqual({ number: 4, renumberedIds: [2.001] })
})

test("the application's large objects are no decisions, and stay", async () => {
  await as('app', client => client.query(`SELECT lo_from_bytea(${DECISION + 1}, 'a photo')`))
  await as('app', tidyDecisions)
  expect(await objects()).toEqual([DECISION + 1])
  await sql('DELETE FROM pg_db_role_setting')
  await as('app', client => client.query(`SELECT count(lo_create(${DECISION} + n)) FROM generate_series(2, 2000) n`))
  await as('app', tidyDecisions)
  expect([await stored(), (await objects()).length]).toEqual([{ number: 0, renumberedIds: [] }, 2_000])
})

test("an older release's large objects are copied into a note, and removed", async () => {
  await as('app', client => client.query(`SELECT lo_create(${DECISION + 3}), lo_create(${RENUMBERING_2_001})`))
  await using _db = await openAs('app')

  await until(async () => (await objects()).length === 0, 'the objects are removed')
  expect(await stored()).toEqual({ number: 3, renumberedIds: [2.001] })
})

test("another role's large object is read, and stays", async () => {
  await sql(`SELECT lo_create(${DECISION + 3})`)
  await as('app', tidyDecisions)
  expect([await hasNote('app'), await objects()]).toEqual([true, [DECISION + 3]])
})

test('after a failover a read-only role can dump the database, and no dump has the decision', async ({ skip }) => {
  await cluster.caughtUp()
  await using _db = await openAs('app')
  await cluster.kill('primary')
  await cluster.promote('replica-1')
  primary = 'replica-1'
  await until(async () => (await stored()).number > 0, 'the decision is stored')
  expect(await objects()).toEqual([])
  const [folder] = await sql<{ setting: string }>("SELECT setting FROM pg_config WHERE name = 'BINDIR'")
  const program = (name: string) => join(folder!.setting, name)
  skip(!existsSync(program('pg_dump')), 'SKIPPED: these programs of PostgreSQL have no pg_dump')
  const dump = (name: string, url: string) => {
    const env = { ...process.env, PGPASSWORD: new URL(url).password }
    return promisify(execFile)(program(name), ['--no-password', '--dbname', url], { env })
  }
  const dumps = [await dump('pg_dump', urlAs('backup')), await dump('pg_dumpall', cluster.url(primary))]
  for (const { stdout } of dumps) expect(stdout).not.toMatch(/tidemark-decision|lo_create/)
})
