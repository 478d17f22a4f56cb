/** Clearing `lastval()` and `currval()` also drops a session's cached ids, so it happens only before a statement that may read them. */
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { clientOf, proxyOf } from '../proxy/fixtures.ts'
import { until } from '../support/database.ts'
import { withClient } from './setup.ts'
import { openFor } from './tenants.ts'

const INSERT = 'insert into events default values returning id'
const NOT_DEFINED = { code: '55000' }

interface Queryable {
  query(text: string): Promise<{ rows: { id?: unknown }[] }>
}

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query(
    'primary',
    `create table events (id int generated always as identity (cache 100), updated_at timestamptz);
     create function stamp() returns trigger language plpgsql as 'begin new.updated_at = now(); return new; end';
     create trigger stamp before insert on events for each row execute function stamp();
     create function last_id() returns bigint language plpgsql as 'begin return lastval(); end';
     create function dynamic() returns bigint language plpgsql
       as $$ declare id bigint; begin execute 'select last' || 'val()' into id; return id; end $$;
     create table details (event bigint default currval('events_id_seq'))`,
  )
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

const insertBy = async (client: Queryable) => Number((await client.query(INSERT)).rows[0]!.id)

/** Waits until ten ids in a row have no gap. Code counts as unknown until the catalog has been read. */
async function expectNoGaps(insert: () => Promise<number>): Promise<void> {
  await until(async () => {
    const first = await insert()
    for (let step = 1; step < 10; step++) if ((await insert()) !== first + step) return false
    return true
  }, 'the ids have no gaps')
}

const open = () => openFor(cluster, { pool: { max: 1, idleTimeoutMillis: 0 } })

const WAYS: Record<string, (db: Tidemark) => Promise<number>> = {
  'pool.query': db => insertBy(db.session().pool),
  'a transaction with settings': db =>
    withClient(db.session().pool, async client => {
      for (const text of ["set app.tenant = 'a'", 'begin', 'savepoint first']) await client.query(text)
      return insertBy(client).finally(() => client.query('commit'))
    }),
}

test.each(Object.keys(WAYS))('inserts with a trigger use up no cached ids: %s', async way => {
  const db = await open()
  await expectNoGaps(() => WAYS[way]!(db))
})

test('nor do they while the catalog is being checked again', async () => {
  const db = await open()
  await expectNoGaps(async () => {
    // DDL makes the catalog uncertain. It runs behind the insert of the same client, so it clears nothing itself.
    return withClient(db.pool, client => insertBy(client).finally(() => client.query('drop table if exists nothing')))
  })
})

test('nor do they through the proxy', async () => {
  const client = await clientOf((await proxyOf({ nodes: cluster.urls })).url)
  await expectNoGaps(() => insertBy(client))
})

test.each([
  'select lastval() as id',
  "select currval('events_id_seq') as id",
  'select last_id() as id',
  'select dynamic() as id',
  'insert into details default values returning event as id',
])("a client gets its own value, and not an earlier user's: %s", async text => {
  const db = await open()
  await expectNoGaps(() => insertBy(db.pool))

  // The first round may run before the catalog knows the statement's code.
  for (let round = 0; round < 3; round++) {
    await withClient(db.pool, async client => {
      const id = await insertBy(client)
      expect(Number((await client.query(text)).rows[0].id)).toBe(id)
    })
    await expect(db.session().pool.query(text)).rejects.toMatchObject(NOT_DEFINED)

    await insertBy(db.pool)
    await withClient(db.pool, async client => {
      await client.query("set app.tenant = 'b'")
      await expect(client.query(text)).rejects.toMatchObject(NOT_DEFINED)
    })
  }
})
