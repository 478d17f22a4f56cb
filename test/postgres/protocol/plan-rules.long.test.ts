/** Rules of `driver/plan.ts` that no other test shows. `npm run mutants` shows that a test fails without its rule. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { appliedOn, primary } from '../../../src/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting } from '../../support/database.ts'
import { pgBouncerMissing, startPgBouncer } from '../../support/pgbouncer.ts'

// The catalog does not show that `drawn` writes.
const SCHEMA = `
  CREATE TABLE notes (id int); CREATE SEQUENCE numbers;
  CREATE FUNCTION draw(regclass) RETURNS bigint STABLE LANGUAGE internal AS 'nextval_oid';
  CREATE FUNCTION drawn() RETURNS int STABLE LANGUAGE sql AS $$ SELECT draw('numbers')::int $$`
const SAVE = 'INSERT INTO notes VALUES ($1)'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', SCHEMA)
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

test('several reads in one text count as a write if their code writes', async () => {
  await using db = await openWaiting(cluster, { ladder: [primary()] })
  const session = db.session()
  await session.query('SELECT 1; SELECT drawn()')
  expect(session.lastWrite).toBeDefined()
})

test('remote_apply ends with its write', async () => {
  await using db = await openWaiting(cluster, { pool: { max: 1 } })
  await db.session().query(SAVE, [1], { writePolicy: { ...appliedOn('any', { timeoutMs: 20_000 }), remoteApply: true } })
  expect((await db.pool.query('SHOW synchronous_commit')).rows).toEqual([{ synchronous_commit: 'on' }])
})

test.skipIf(pgBouncerMissing)("behind a pooler, a position query does not commit the application's transaction", async () => {
  const pooler = await startPgBouncer(cluster.url('primary'))
  onTestFinished(() => pooler.close())
  await using db = await openWaiting(cluster, { nodes: [{ name: 'primary', url: pooler.url }] })
  const undone = db.session(undefined, { guarantee: 'monotonic-reads' }).transaction(async transaction => {
    await transaction.query(SAVE, [2])
    throw new Error('take it back')
  })
  await expect(undone).rejects.toThrow('take it back')
  expect(await cluster.query('primary', 'SELECT FROM notes WHERE id = 2')).toEqual([])
})
