/** Tidemark's own objects stop no logical subscriber, and the manual's SQL removes them all. */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { runCommandLine } from '../../../src/cli/command-line.ts'
import { Terminal } from '../../../src/cli/terminal.ts'
import { storeDecision } from '../../../src/engines/postgres/connections/internal/store-decision.ts'
import { postgresTokenStore, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { CREATE_REGION_TABLE } from '../../../src/engines/postgres/regions/region-table.ts'
import { publicationsOfNewTable } from '../../../src/engines/postgres/tables/publications.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { postgres } from '../../../src/verify/engines/postgres.ts'
import { portOf, withPort } from '../../support/database.ts'
import { collect } from '../../support/failover.ts'
import {
  CREATE_APP,
  createAllObjects,
  createDatabase,
  type Logins,
  onClient,
  PAGE,
  PATIENT,
  REMOVAL,
  runSql,
} from '../../support/objects-page.ts'
import { PATIENCE_MS } from '../../support/patience.ts'

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1, settings: { wal_level: 'logical' } })
  await cluster.query('primary', CREATE_APP)
})
afterAll(() => cluster?.close())

async function open(config: Partial<TidemarkConfig>) {
  const log: string[] = []
  const db = await tidemark({ ...PATIENT, logger: { warn: line => log.push(line) }, ...config })
  onTestFinished(() => db.close())
  return { db, log }
}

async function startCanary(config: Partial<TidemarkConfig>, table: string) {
  const { db, log } = await open({ ...config, name: table })
  const events = collect('tidemark:canary')
  onTestFinished(() => events[Symbol.dispose]())
  db.canary({ table, everyMs: 100, timeoutMs: PATIENCE_MS })

  const results = () => events.messages.filter(each => each.db === table)
  return {
    lines: () => log.filter(line => line.includes('the canary')),
    works: () => expect.poll(() => results().some(({ failed }) => failed === undefined)).toBe(true),
    moreRounds: () => expect.poll(() => results().length).toBeGreaterThan(results().length + 2),
  }
}

describe('with a subscriber of all tables', () => {
  let shop: Logins
  let warehouse: Logins
  let orders = 0

  beforeAll(async () => {
    shop = await createDatabase(cluster, 'shop')
    warehouse = await createDatabase(cluster, 'warehouse')
    for (const { app } of [shop, warehouse]) await runSql(app, 'CREATE TABLE orders (id int PRIMARY KEY)')

    await runSql(shop.admin, 'CREATE PUBLICATION everything FOR ALL TABLES')
    await runSql(shop.admin, "SELECT pg_create_logical_replication_slot('feed', 'pgoutput')")
    const options = 'create_slot = false, copy_data = false'
    await runSql(warehouse.admin, `CREATE SUBSCRIPTION feed CONNECTION '${shop.admin}' PUBLICATION everything WITH (${options})`)
  })

  async function expectOrdersToArrive(): Promise<void> {
    await runSql(shop.app, `INSERT INTO orders VALUES (${++orders})`)
    await expect.poll(() => runSql(warehouse.app, `SELECT FROM orders WHERE id = ${orders}`)).toHaveLength(1)
  }

  test('the canary creates nothing, even if a later check fails, and starts after the logged SQL has run', async () => {
    const canary = await startCanary({ primary: shop.app }, 'tidemark_canary')
    await canary.moreRounds()
    await runSql(shop.admin, 'REVOKE SELECT ON pg_publication FROM PUBLIC')
    await canary.moreRounds()
    await runSql(shop.admin, 'GRANT SELECT ON pg_publication TO PUBLIC')
    expect(await runSql(shop.app, "SELECT FROM pg_tables WHERE tablename = 'tidemark_canary'")).toEqual([])
    expect(canary.lines()).toEqual([expect.stringContaining('the publication "everything"')])

    for (const { app } of [warehouse, shop]) await runSql(app, canary.lines()[0]!.split('\n')[1]!)
    await canary.works()
    await expectOrdersToArrive()
  })

  test('a token store creates its tables, which are not published', async () => {
    const { db } = await open({ primary: shop.app, store: postgresTokenStore() })
    await db.session(undefined, { user: 'ann' }).query('INSERT INTO orders VALUES (0)')
    await expect.poll(() => runSql(shop.app, 'TABLE tidemark_positions')).not.toEqual([])
    await expect.poll(() => runSql(shop.app, 'TABLE tidemark_store.mark')).not.toEqual([])

    expect(await runSql(shop.app, "SELECT FROM pg_publication_tables WHERE tablename ~ '^(tidemark_pos|mark)'")).toEqual([])
    await expectOrdersToArrive()
  })
})

describe('with a publication of all tables', () => {
  let published: Logins

  beforeAll(async () => {
    published = await createDatabase(cluster, 'published')
    await runSql(published.admin, `CREATE PUBLICATION everything FOR ALL TABLES; REVOKE SELECT ON pg_publication FROM PUBLIC`)
    await runSql(published.admin, CREATE_REGION_TABLE)
    await cluster.caughtUp()
  })

  /** An event trigger ends the run as soon as it creates its schema. */
  async function verify(url: string, ...flags: string[]): Promise<string> {
    const output: string[] = []
    const stream = { write: (text: string) => output.push(text) }
    const terminal = new Terminal({ stdout: stream, stderr: stream, env: {}, signal: new AbortController().signal })
    const replica = withPort(url, portOf(cluster.url('replica-1')))

    expect(await runCommandLine(['verify', '--primary', url, '--replica', replica, ...flags], terminal)).toBe(1)
    return output.join('')
  }

  test('a canary that cannot check creates its table', async () => {
    const canary = await startCanary({ primary: published.app }, 'unchecked')
    await canary.works()
    expect(canary.lines()).toEqual([])
  })

  test("a region's canary creates its table, and logs the SQL", async () => {
    const canary = await startCanary(
      { guarantee: 'read-your-writes', region: 'eu', regions: { eu: { primary: published.admin } } },
      'regional',
    )
    await canary.works()
    expect(canary.lines()).toEqual([expect.stringMatching(/is creating its table.*\nCREATE TABLE/)])
  })

  test('verify stops, unless it is allowed to go on or cannot check', async () => {
    await runSql(
      published.admin,
      `CREATE FUNCTION stop() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'went_on'; END $$;
       CREATE EVENT TRIGGER stop ON ddl_command_start WHEN TAG IN ('CREATE SCHEMA') EXECUTE FUNCTION stop()`,
    )
    expect(await verify(published.admin)).toMatch(/"everything".*--allow-published/s)
    expect(await verify(published.admin, '--allow-published')).toContain('went_on')
    expect(await verify(published.app)).toContain('went_on')
  })
})

test("only publications that would send a new table's rows count", async () => {
  const { admin } = await createDatabase(cluster, 'schemas')
  await onClient(admin, async client => {
    const found = (table: string) =>
      publicationsOfNewTable(table, async (text, values) => (await client.query(text, values)).rows)
    await client.query(`CREATE SCHEMA "Sales"; CREATE TABLE "Sales".old (); ${CREATE_REGION_TABLE}
      CREATE PUBLICATION sales FOR TABLES IN SCHEMA "Sales";
      CREATE PUBLICATION truncations FOR ALL TABLES WITH (publish = 'truncate')`)
    const SALES = { schema: '"Sales"', description: 'the publication "sales"' }

    expect(await found('Sales.fresh')).toEqual(SALES)
    for (const table of ['fresh', 'Sales.old', 'missing.fresh']) expect(await found(table)).toBeUndefined()

    await client.query('SET search_path = "Sales", public')
    expect(await found('fresh')).toEqual(SALES)
  })
})

test.for([
  ['plain', ''],
  ['crowded', 'CREATE SCHEMA tidemark; CREATE TABLE tidemark.theirs (); CREATE EXTENSION pg_walinspect'],
])('the manual lists every object, and its SQL restores a %s database and the roles', async ([name, ownObjects], { skip }) => {
  const [bin] = await cluster.query<{ setting: string }>('primary', "SELECT setting FROM pg_config WHERE name = 'BINDIR'")
  skip(!existsSync(join(bin!.setting, 'pg_dump')), 'SKIPPED: these programs of PostgreSQL have no pg_dump')
  const logins = await createDatabase(cluster, name!)
  const { admin, app } = logins

  async function state(): Promise<string> {
    const dump = async (program: string, only: string) =>
      (await promisify(execFile)(join(bin!.setting, program), [only, '-d', admin])).stdout
    const dumps = (await dump('pg_dump', '--schema-only')) + (await dump('pg_dumpall', '--roles-only'))
    // Each dump has a random key, and none includes the settings for template0.
    return dumps.replaceAll(/^\\(un)?restrict .*/gm, '') + JSON.stringify(await runSql(admin, 'TABLE pg_db_role_setting'))
  }

  await runSql(admin, `CREATE TABLE notes (id int); ${ownObjects}`)
  const before = await state()

  await createAllObjects(logins)
  await onClient(app, client => storeDecision(client, { number: 1 }))
  const created = (await state()).match(/(?<=^CREATE [A-Z ]+ (?:public\.)?)tidemark\w*/gm)!
  expect(created.filter(each => !PAGE.includes(`\`${each}\``))).toEqual([])
  await runSql(app, postgres.scratch('tidemark_verify_0123456789abcdef').create)

  // The second time, none of the objects exists.
  for (let round = 0; round < 2; round++) {
    await runSql(admin, REMOVAL.eachDatabase)
    await runSql(admin, REMOVAL.once)
    expect(await state()).toBe(before)
  }
})
