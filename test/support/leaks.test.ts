import { hasSubscribers } from 'node:diagnostics_channel'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { openDatabase } from './database.ts'
import { collect } from './failover.ts'
import { watchForLeaks } from './leaks.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
})
afterAll(() => cluster?.close())

test('an open database is reported and closed', async () => {
  const closeLeaks = watchForLeaks()
  const db = await openDatabase(cluster, { name: 'forgotten' })

  expect(await closeLeaks()).toEqual([expect.stringContaining('the database "forgotten", opened in an open database')])
  await expect(db.pool.query('SELECT')).rejects.toThrow()
})

test('a listener is reported and removed', async () => {
  const closeLeaks = watchForLeaks()
  collect('tidemark:write')

  expect(await closeLeaks()).toEqual(['a listener of tidemark:write'])
  expect(hasSubscribers('tidemark:write')).toBe(false)
})

test('a database that is closing is no leak', async () => {
  const closeLeaks = watchForLeaks()
  const db = await openDatabase(cluster)
  void db.close()

  expect(await closeLeaks()).toEqual([])
})
