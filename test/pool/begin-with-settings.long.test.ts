/** One text that begins a read-only transaction and sets its tenant. */
import pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Cluster } from '../../src/testing/index.ts'
import { until } from '../support/database.ts'
import { whilePaused } from '../support/replicas.ts'
import { withClient } from './setup.ts'
import { openFor, startTenants } from './tenants.ts'

const setTenant = (tenant: string) => `SELECT set_config('app.tenant', '${tenant}', true), set_config('role', 'member', true)`
const OPENING = `BEGIN READ ONLY; ${setTenant('a')}`
const READ = 'select title, inet_server_port() as port from notes'

let cluster: Cluster
let plain: pg.Pool
beforeAll(async () => {
  cluster = await startTenants()
  plain = new pg.Pool({ connectionString: cluster.url('primary') })
})
afterAll(async () => {
  await plain?.end()
  await cluster?.close()
})

const portOf = (node: string) => Number(new URL(cluster.url(node)).port)
const open = () => openFor(cluster, { guarantee: 'latest' })

function readAfter(pool: pg.Pool, opening: string) {
  return withClient(pool, async client => {
    await client.query(opening)
    const { rows } = await client.query(READ)
    await client.query('COMMIT')
    return rows
  })
}

const untilOffloaded = (pool: pg.Pool, opening = OPENING) =>
  until(async () => (await readAfter(pool, opening))[0].port === portOf('replica-1'), 'the replica has served the transaction')

test('a replica serves each tenant its own rows', async () => {
  const { pool } = await open()
  await untilOffloaded(pool)
  await untilOffloaded(pool, "start transaction read only;\n set local role member; set local app.tenant = 'a';")

  const tenants = Array.from({ length: 20 }, (_, at) => 'ab'[at % 2]!)
  const seen = await Promise.all(tenants.map(tenant => readAfter(pool, `BEGIN READ ONLY; ${setTenant(tenant)}`)))
  expect(seen.map(rows => rows.map(row => row.title))).toEqual(tenants.map(tenant => [`of ${tenant}`]))
})

test('the tenant moves to the primary with the transaction', async () => {
  const { pool } = await open()
  await untilOffloaded(pool)

  await withClient(pool, async client => {
    await client.query(OPENING)
    await whilePaused(cluster, async () => {
      await plain.query('update notes set title = title')
      expect((await client.query(READ)).rows).toEqual([{ title: 'of a', port: portOf('primary') }])
    })
    await client.query('COMMIT')
  })
})

test.each<[string, string | pg.QueryConfig]>([
  ['a text', OPENING],
  ['rows as arrays', { text: OPENING, values: [], rowMode: 'array' } as pg.QueryConfig],
  ['several settings', `${OPENING}; SET LOCAL work_mem = '8MB';`],
  ['a semicolon in a value', `BEGIN READ ONLY; ${setTenant('a;b')}`],
  ['a wrong value', "BEGIN READ ONLY; SET LOCAL work_mem = 'much'"],
  ['a syntax error', 'BEGIN READ ONLY; SET LOCAL'],
  ['parameters', { text: "BEGIN READ ONLY; SELECT set_config('app.tenant', $1, true)", values: ['a'] }],
  ['a name', { text: OPENING, name: 'opening' }],
])('%s: the answer and the status are those of a plain pool', async (_, opening) => {
  const answerOf = (pool: pg.Pool) =>
    withClient(pool, async client => {
      const answer = await client.query(opening).then(
        results => [results].flat().map(({ command, rows }) => ({ command, rows })),
        error => error.code,
      )
      const next = await client.query('select title from notes').then(
        ({ rows }) => rows.length,
        error => error.code,
      )
      await client.query('ROLLBACK')
      return { answer, next }
    })
  const { pool } = await open()
  await untilOffloaded(pool)

  expect(await answerOf(pool)).toEqual(await answerOf(plain))
})

test.each([
  ['a hint', `${OPENING} /* tidemark: primary */`],
  ['no READ ONLY', `BEGIN; ${setTenant('a')}`],
  ['one snapshot', `BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY; ${setTenant('a')}`],
  ['a setting for the session', `${OPENING}; SET work_mem = '8MB'`],
])('with %s, the primary serves', async (_, opening) => {
  const db = await openFor(cluster)
  const { pool } = db.session()
  await untilOffloaded(pool)

  expect(await readAfter(pool, opening)).toEqual([{ title: 'of a', port: portOf('primary') }])
})
