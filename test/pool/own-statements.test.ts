/**
 * Tidemark adds statements of its own. If one fails, the application's statement behind it must not run, and the caller must
 * hear of it. Here they fail because a relay in front of each server damages their text.
 */
import { afterAll, afterEach, beforeAll, expect, test } from 'vitest'
import type { TidemarkConfig } from '../../src/engines/postgres/index.ts'
import { appliedOn } from '../../src/index.ts'
import type { Cluster } from '../../src/testing/index.ts'
import { portOf, withPort } from '../support/database.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'
import { withClient } from './setup.ts'
import { openFor, startTenants } from './tenants.ts'

const SYNTAX_ERROR = { code: '42601' }
const DURABLE = { writePolicy: { ...appliedOn('any'), remoteApply: true } }

let cluster: Cluster
let relays: Record<string, TcpProxy>
beforeAll(async () => {
  cluster = await startTenants()
  await cluster.query('primary', 'create table log (id serial, text text)')
  await cluster.caughtUp()
  relays = Object.fromEntries(
    await Promise.all(cluster.nodes.map(async node => [node, await tcpProxy(portOf(cluster.url(node)))])),
  )
}, 120_000)
afterEach(() => {
  for (const relay of Object.values(relays)) relay.onRequest = undefined
})
afterAll(async () => {
  await Promise.all(Object.values(relays ?? {}).map(relay => relay.close()))
  await cluster?.close()
})

function open(config: Partial<TidemarkConfig> = {}) {
  const nodes = cluster.nodes.map(name => ({ name, url: withPort(cluster.url(name), relays[name]!.port) }))
  return openFor(cluster, { nodes, ...config })
}

/** Makes `text` a syntax error on the way to `node`. Returns what the node has been sent since. */
function damage(node: string, text: string): () => string {
  let sent = ''
  relays[node]!.onRequest = chunk => {
    const at = chunk.indexOf(text)
    if (at >= 0) chunk.write(')', at)
    sent += chunk.toString('latin1')
  }
  return () => sent
}

const logged = (text: string) => cluster.query('primary', 'select from log where text = $1', [text])

test('a read does not run without its guard', async () => {
  const db = await open()
  const sent = damage('replica-1', 'BEGIN; SELECT')
  const session = db.session()
  await session.query('select 1; select title as unguarded from notes')

  expect(session.lastOutcome).toMatchObject({ node: 'primary' })
  expect(sent()).toContain(')EGIN; SELECT')
  expect(sent()).not.toContain('as unguarded')
})

test('a write does not commit without remote_apply', async () => {
  const db = await open()
  damage('primary', "SET synchronous_commit = 'remote_apply'")
  await expect(db.session().query("insert into log (text) values ('single')", [], DURABLE)).rejects.toMatchObject(SYNTAX_ERROR)
  expect(await logged('single')).toEqual([])
})

test('a COMMIT that remote_apply has turned into a ROLLBACK fails', async () => {
  const db = await open(DURABLE)
  damage('primary', 'SET LOCAL synchronous_commit')
  await withClient(db.session().pool, async client => {
    for (const text of ['begin', "insert into log (text) values ('committed')"]) await client.query(text)
    await expect(client.query('commit')).rejects.toMatchObject(SYNTAX_ERROR)
    expect(client.getTransactionStatus()).toBe('I')
  })
  expect(await logged('committed')).toEqual([])
})

test('a COMMIT that a position query has turned into a ROLLBACK fails', async () => {
  const db = await open()
  await withClient(db.session(undefined, { guarantee: 'monotonic-reads' }).pool, async client => {
    await client.query('begin')
    damage('primary', 'SELECT pg_catalog.pg_current_wal_insert_lsn()')
    await client.query("insert into log (text) values ('asked')")
    await expect(client.query('commit')).rejects.toThrow('the transaction was rolled back')
  })
  expect(await logged('asked')).toEqual([])
})

test("a read does not run without the client's settings", async () => {
  const db = await open()
  const WHERE = 'select pg_is_in_recovery() as replica'
  await withClient(db.session().pool, async client => {
    expect((await client.query("set work_mem = '7MB' -- tuned")).command).toBe('SET')
    expect((await client.query('reset jit')).command).toBe('RESET')
    expect((await client.query(WHERE)).rows).toEqual([{ replica: true }])
    damage('replica-1', '7MB')
    expect((await client.query(WHERE)).rows).toEqual([{ replica: false }])
    damage('primary', '7MB')
    await expect(client.query(`${WHERE} from plain`)).rejects.toMatchObject({ code: '22023' })
    const sent = damage('primary', '7MB')
    await expect(client.query('begin read only -- untuned')).rejects.toMatchObject({ code: '22023' })
    expect(sent()).not.toContain('untuned')
    relays.primary!.onRequest = undefined
    await client.query('begin read only')
    expect((await client.query('show work_mem')).rows).toEqual([{ work_mem: '7MB' }])
  })
})

test("clearing an earlier user's sequences takes no snapshot, and is not lost in a failed transaction", async () => {
  const db = await open({ pool: { max: 1 } })
  await db.pool.query("insert into log (text) values ('earlier')")
  await withClient(db.pool, async client => {
    for (const text of ['begin', "set application_name = 'own'", 'set transaction isolation level serializable'])
      await client.query(text)
    await client.query('commit')
  })
  await db.pool.query("insert into log (text) values ('earlier')")
  await withClient(db.pool, async client => {
    await client.query('begin')
    for (const text of ['select 1 / 0', 'select lastval()']) await expect(client.query(text)).rejects.toThrow()
    await client.query('rollback')
    await expect(client.query('select lastval()')).rejects.toMatchObject({ code: '55000' })
  })
})
