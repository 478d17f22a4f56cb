/** A library's set-up follows its client to each connection, and reaches nobody else. */
import type pg from 'pg'
import Cursor from 'pg-cursor'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Cluster } from '../../src/testing/index.ts'
import { portOf, withPort } from '../support/database.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { withClient } from './setup.ts'
import { openFor, startTenants } from './tenants.ts'

const TIME = 'to_timestamp(86400)::text as time'
const READ = `select ${TIME}, pg_is_in_recovery() as replica`
const IN_TOKYO = "set time zone 'Asia/Tokyo'"
const [UTC, TOKYO] = ['1970-01-02 00:00:00+00', '1970-01-02 09:00:00+09']

let cluster: Cluster
beforeAll(async () => {
  cluster = await startTenants({ timezone: 'UTC' })
  await cluster.query('primary', "create function guarded() returns int stable language sql as 'select 1'")
  await cluster.caughtUp()
}, 120_000)
afterAll(() => cluster?.close())

test.each<[string, (string | pg.QueryConfig | pg.QueryArrayConfig)[]]>([
  ['parameters', [{ text: 'SELECT set_config($1, $2, false)', values: ['DateStyle', 'German'] }]],
  ['several in one text', ["SET client_min_messages TO warning; SET TIME ZONE INTERVAL '-02:30' HOUR TO MINUTE;"]],
  ['DateStyle in two parts', ['set datestyle = dmy', { text: "select set_config('datestyle', 'sql', false)", rowMode: 'array' }]],
  ['RESET', ['set time zone -7', 'set datestyle = sql, dmy', 'reset datestyle']],
])('a replica answers as a pinned client would: %s', async (_, setUp) => {
  const db = await openFor(cluster, { pool: { max: 1 } })
  const play = (pool: pg.Pool) =>
    withClient(pool, async client => {
      const results: pg.QueryResult[] = []
      for (const each of setUp) results.push(await client.query(each))
      const answers = results.flat().map(({ command, rows, rowCount }) => ({ command, rows, rowCount }))
      return { answers, ...(await client.query(READ)).rows[0] }
    })
  const pinned = await play(db.background.pool)
  expect(pinned.time).not.toBe(UTC)
  for (let round = 0; round < 2; round++) expect(await play(db.session().pool)).toEqual({ ...pinned, replica: true })
  for (const on of ['primary', 'replica'] as const) expect((await db.session().query(READ, [], { on })).rows[0].time).toBe(UTC)
})

test('every kind of statement gets the settings, and the next client does not', async () => {
  const db = await openFor(cluster, { pool: { max: 1 } })
  const timesOf = (setUp: string) =>
    withClient(db.session().pool, async client => {
      await client.query(setUp)
      const rows = await client.query(new Cursor(READ)).read(2)
      const write = `update plain set tenant = tenant returning ${TIME}`
      const snapshot = ['begin read only', 'set transaction isolation level repeatable read', READ, 'commit']
      for (const text of [
        `${READ}; ${READ}`,
        `${READ} from guarded()`,
        ...snapshot,
        `${READ} /* tidemark: primary */`,
        write,
        READ,
      ])
        rows.push(...[await client.query(text)].flat().flatMap(result => result.rows))
      expect(rows.filter(row => row.replica)).toHaveLength(5)
      return rows.map(row => row.time)
    })
  expect(await timesOf(IN_TOKYO)).toEqual(Array(8).fill(TOKYO))
  expect(await timesOf('select')).toEqual(Array(8).fill(UTC))
})

test('a transaction that moves keeps the settings, and can change them', async () => {
  const db = await openFor(cluster)
  await withClient(db.session().pool, async client => {
    for (const text of [IN_TOKYO, 'begin read only', READ, 'select volatile()']) await client.query(text)
    expect((await client.query(READ)).rows).toEqual([{ time: TOKYO, replica: false }])
    for (const text of ['reset timezone', 'commit']) await client.query(text)
    expect((await client.query(READ)).rows[0].time).toBe(UTC)
  })
})

test('a time-out ends the read that it travels with', async () => {
  const db = await openFor(cluster)
  await withClient(db.session().pool, async client => {
    await client.query('set statement_timeout = 200')
    await expect(client.query('/* tidemark: replica */ select pg_sleep(60)')).rejects.toMatchObject({ code: '57014' })
  })
})

test('the primary hears a set-up once, and a write needs no reset for it', async () => {
  const relay = await tcpProxy(portOf(cluster.url('primary')))
  onTestFinished(() => relay.close())
  let sent = ''
  relay.onRequest = chunk => {
    sent += chunk
  }
  const db = await openFor(cluster, { nodes: [withPort(cluster.url('primary'), relay.port), cluster.url('replica-1')] })
  const run = (text: string) => withClient(db.session().pool, client => client.query(IN_TOKYO).then(() => client.query(text)))
  for (let round = 0; round < 3; round++) await run(READ)
  expect(sent.match(/Tokyo/g)).toHaveLength(1)
  for (let round = 0; round < 2; round++) await run('update plain set tenant = tenant')
  expect(sent).not.toContain('SET SESSION "timezone"')
})

test('another setting pins the client, and the log names it once', async () => {
  const lines: string[] = []
  const db = await openFor(cluster, { logger: { warn: line => lines.push(line) } })
  for (const setUp of [`${IN_TOKYO}; set role member`, "select set_config('role', 'member', false)"])
    await withClient(db.session().pool, async client => {
      await client.query(setUp)
      expect((await client.query(READ)).rows[0].replica).toBe(false)
    })
  expect(lines.filter(line => line.includes('connection-state'))).toEqual([expect.stringContaining('"role"')])
})
