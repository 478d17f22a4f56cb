/** What earlier releases have left in a PostgreSQL database. */

import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { OperatorLog } from '../../src/core/events/operator-log.ts'
import { Position } from '../../src/core/position/position.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import { regionTable } from '../../src/engines/postgres/regions/region-table.ts'
import { parseStored, STORED } from '../../src/engines/postgres/server/decisions.ts'
import { markTable } from '../../src/engines/postgres/tables/mark-table.ts'
import { type PrimaryQuery, postgresTokenStore } from '../../src/engines/postgres/tables/postgres-token-store.ts'
import { markRow } from '../../src/engines/sql/tables/mark-row.ts'
import { keyOfObject } from '../../src/modes/sessions/store/shared-writes.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openWaiting } from '../support/database.ts'
import { inside } from '../support/inside.ts'
import { at, stored } from './stored.ts'

let cluster: Cluster

const query: PrimaryQuery = async (text, values) => ({ rows: await cluster.query('primary', text, [...values]) })
const restore = (name: string) => cluster.query('primary', stored(name))

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
})
afterAll(() => cluster?.close())
beforeEach(async () => {
  await query('DROP TABLE IF EXISTS tidemark_positions, tidemark_positions_missing', [])
  await query('SELECT lo_unlink(oid) FROM pg_largeobject_metadata', [])
  await query('DELETE FROM pg_db_role_setting', [])
})

test("1137b43: the token store's table is read and written", async () => {
  await restore('postgres-token-store-1137b43.sql')
  const store = postgresTokenStore()(query)
  expect(await store.get('ann')).toEqual(at(100n))

  await store.raise('ann', at(200n))
  expect(await store.get('ann')).toEqual(at(200n))
})

test.each([
  ['857383b: a decision in large objects', 'postgres-decision-857383b.sql'],
  ["2bd69e7: a decision in the role's setting", 'postgres-decision-2bd69e7.sql'],
])('%s', async (_, name) => {
  await restore(name)
  const { rows } = await query(`SELECT ${STORED}`, [])

  expect(parseStored(String(rows[0].stored)).all).toEqual({ number: 3, renumberedIds: [2.001] })
})

test("857383b: the regions' table is read and written", async () => {
  await restore('postgres-regions-857383b.sql')
  await using db = await openWaiting(cluster)
  const table = regionTable(query, () => inside(db).session(undefined, { guarantee: 'read-your-writes' }))
  expect((await table.arrived()).logs).toEqual(at(0x2436f38n))

  await table.begin('7000000000000000002/1')
  expect((await table.arrived()).logs).toEqual(at(0x2436f38n).join(Position.at('7000000000000000002/1', 0n)))
})

test("d6ced1e: the store's mark is read and written", async () => {
  await restore('postgres-mark-d6ced1e.sql')
  const mark = markRow(markTable(query), systemClock, new OperatorLog(undefined, undefined))
  expect(await mark.read()).toMatchObject({ writer: 'process 7 on web-1', floor: at(100n) })

  await mark.set('a new process')
  expect(await mark.read()).toMatchObject({ writer: 'a new process', floor: undefined })
})

test('6cae2fc8: a shared object is found under its key', async () => {
  await restore('postgres-shared-object-6cae2fc8.sql')
  const store = postgresTokenStore()(query)

  expect(await store.get(keyOfObject('document:1'))).toEqual(Position.at('7727253120908920982/1', 46_924_256n))
  expect(await store.get(keyOfObject('document:2'))).toBeUndefined()
})
