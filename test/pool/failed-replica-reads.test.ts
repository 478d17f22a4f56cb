/** What the caller learns about a read that a replica has failed. `test/rules` has the retry itself, on every path. */
import type pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Ladder, notReady, primary, replica } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openDatabase, warm } from '../support/database.ts'

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'create table notes (id int); insert into notes values (1)')
  await cluster.caughtUp()
})

afterAll(() => cluster.close())

test('a failed connection setup is not the reason of a read that requests the primary', async () => {
  const onConnect = (client: pg.ClientBase) => client.query('delete from notes where id < 0')
  await using db = await openDatabase(cluster, { pool: { onConnect }, waitForCatalog: true })
  const reasonWith = async (ladder: Ladder) => {
    const session = db.session(undefined, { ladder })
    await session.query('select from notes')
    return session.lastOutcome!.reason
  }

  await expect.poll(() => reasonWith([replica(), primary()])).toBe('replica-failed')
  expect(await reasonWith([replica(), primary()])).toBe('replica-failed')
  expect(await reasonWith([primary()])).toBe('requested')
})

test("without a primary, a read fails with the replica's error, also if its ladder ends in notReady()", async () => {
  const DIVIDE = 'select id / $1 from notes'
  await using db = await openDatabase(cluster, { ladder: [replica(), primary(), notReady()] })
  await warm(db, DIVIDE, [1])
  await cluster.stop('primary')

  await expect(db.session().query(DIVIDE, [0])).rejects.toMatchObject({ code: '22012' })
})
