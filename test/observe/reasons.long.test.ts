/** Every read is counted where it ran, with its reason. The servers' own counters are the measure. */
import Cursor from 'pg-cursor'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Cluster } from '../../src/testing/index.ts'
import { withClient } from '../pool/setup.ts'
import { openFor, startTenants } from '../pool/tenants.ts'

const READ = 'select tenant as counted from plain'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startTenants({ shared_preload_libraries: 'pg_stat_statements' })
  await cluster.query('primary', 'create extension pg_stat_statements')
  await cluster.caughtUp()
}, 120_000)
afterAll(() => cluster?.close())

async function callsOn(node: string): Promise<number> {
  const counted = "select coalesce(sum(calls), 0)::int as calls from pg_stat_statements where query like '%as counted%'"
  return (await cluster.query<{ calls: number }>(node, counted))[0]!.calls
}

test('db.stats() and db.reasons() agree with pg_stat_statements for a mixed load', async () => {
  const db = await openFor(cluster)
  const onClient = (...texts: string[]) =>
    withClient(db.session().pool, async client => {
      for (const text of texts) await client.query(text)
    })
  for (let round = 0; round < 3; round++) {
    await db.session().query(READ)
    await db.pool.query(READ)
    await db.session().query(`${READ} where tenant <> 'secret ${round}' and ${round + 100} > 0`, [], { on: 'primary' })
    await db.session().query('select volatile() as counted')
    await onClient('begin read only', READ, READ, READ, 'commit')
    await onClient('begin read only', 'commit')
    await onClient('begin read only', "set local app.tenant = 'a'", READ, 'select volatile() as counted', READ, 'commit')
    await onClient('begin', READ, READ, READ, 'commit')
    await onClient('begin isolation level serializable read only', READ, 'commit')
    await onClient("set application_name = 'pinned'", READ)
    await withClient(db.session().pool, async client => {
      const cursor = client.query(new Cursor(READ))
      await cursor.read(10)
      await cursor.close()
      await client.query(READ)
    })
  }
  // These reads always belonged to the primary, so no alert counts them.
  expect(db.stats().reads.fallbacks).toEqual({})

  await cluster.pause('replica-1')
  const author = db.session()
  await author.query("update plain set tenant = 'a'")
  await author.transaction(transaction => Promise.all([transaction.query(READ), transaction.query(READ)]), { readOnly: true })
  expect(author.lastOutcome).toMatchObject({ node: 'primary', reason: 'behind' })

  const { byRung, onPrimary, fallbacks } = db.stats().reads
  expect(byRung).toEqual({ primary: await callsOn('primary'), replica: await callsOn('replica-1') })
  expect(byRung.replica).toBe(21)
  expect(fallbacks).toEqual({ behind: 2 })
  const reasons = { 'no-session': 3, requested: 3, isolation: 3, 'connection-state': 3, behind: 2 }
  expect(onPrimary).toEqual({ transaction: 12, 'primary-only': 6, ...reasons })
  const byCount = db.reasons().sort((a, b) => b.count - a.count)
  expect(byCount.slice(0, 2)).toMatchObject([
    { text: READ, reason: 'transaction', count: 12 },
    { text: 'select volatile() as counted', reason: 'primary-only', count: 6 },
  ])
  expect(db.reasons()).toContainEqual(
    expect.objectContaining({ text: `${READ} where tenant <> '' and 1 > 1`, reason: 'requested', count: 3 }),
  )

  // Each way to send a read is timed, and the list's times add up to those of the statistics.
  const { timeMs } = db.stats().reads
  const sum = (values: number[]) => values.reduce((all, each) => all + each, 0)
  const onPrimaryMs = sum(Object.values(timeMs.onPrimary))
  expect(Object.keys(timeMs.onPrimary).sort()).toEqual(Object.keys(onPrimary).sort())
  expect(timeMs.total).toBeGreaterThan(onPrimaryMs)
  expect(sum(db.reasons().map(each => each.timeMs))).toBeCloseTo(onPrimaryMs, 1)
  expect(sum(db.reasons().map(each => each.timeShare))).toBeCloseTo(onPrimaryMs / timeMs.total, 1)
}, 120_000)

test('two wide reads of one table are listed apart, each with its table', async () => {
  const db = await openFor(cluster)
  const columns = Array.from({ length: 60 }, (_, n) => `"plain"."tenant" AS "plain_tenant${n}"`).join(', ')
  for (const condition of ['tenant = $1', 'tenant <> $1'])
    await db.pool.query(`SELECT ${columns} FROM plain WHERE ${condition}`, ['a'])

  const texts = db.reasons().map(({ text }) => text)
  expect(texts.sort()).toEqual(['SELECT … FROM plain WHERE tenant <> $1', 'SELECT … FROM plain WHERE tenant = $1'])
})
