/** Standbys that are not told of a failover: reads of nobody's session must not show their past for ever. */
import { afterEach, expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'
import { settled } from '../../support/failover.ts'
import { killPrimary } from '../../support/promotion.ts'

const SAVE = 'INSERT INTO notes (body) VALUES ($1)'
const COUNT = 'SELECT count(*)::int AS n FROM notes WHERE body = $1'

let cluster: Cluster
let db: Tidemark

afterEach(async () => {
  await db?.close()
  await cluster?.close()
})

const statusOf = (node: string) => db.status().find(status => status.node === node)!

test('a standby still follows the old primary: it serves no reads until it follows the new one', async () => {
  const warnings: string[] = []
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
  db = await openWaiting(cluster, { logger: { warn: (message: string) => void warnings.push(message) } })
  await killPrimary(cluster, { successor: 'replica-1' })
  await cluster.promote('replica-1', { repoint: false })
  await until(() => statusOf('replica-1').role === 'primary' && statusOf('replica-1').usable, 'the promotion is known')
  // The new primary has all writes of this standby. So the standby is only late, and may serve reads without a fence.
  expect(statusOf('replica-2').usable).toBe(true)

  await cluster.start('primary')
  await cluster.query('primary', SAVE, ['discarded'])
  const hasDiscarded = async () => (await cluster.query<{ n: number }>('replica-2', COUNT, ['discarded']))[0]!.n === 1
  await until(hasDiscarded, 'the standby follows the old primary')
  await until(() => !statusOf('replica-2').usable, 'it is not used')
  expect(statusOf('replica-2').problem).toMatch(/stays on an old timeline .*Rebuild it as a standby/)
  await settled(db.session().query(SAVE, ['after']), 'a write')
  for (let i = 0; i < 20; i++) {
    expect((await settled(db.eventual.query(COUNT, ['after']), 'a read of nobody')).rows).toEqual([{ n: 1 }])
  }
  expect(warnings.filter(each => /^replica-2 stays on an old timeline/.test(each))).toHaveLength(1)

  await cluster.rejoin('replica-2')
  await until(() => statusOf('replica-2').usable, 'it is used again')
})
