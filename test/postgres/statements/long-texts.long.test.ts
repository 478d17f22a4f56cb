/** Statements that are too long, too deeply nested or too new for the parser, in the library and through the proxy. */
import { startProxy } from 'tidemark/proxy'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { clientOf } from '../../proxy/fixtures.ts'
import { openWaiting, portOf, until, withPort } from '../../support/database.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'

let cluster: Cluster

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query(
    'primary',
    `CREATE TABLE notes AS SELECT 1 AS id; CREATE TABLE log (id int);
     CREATE FUNCTION lengthy() RETURNS int STABLE LANGUAGE sql AS 'SELECT 1 ${PADDING}';
     CREATE FUNCTION logged() RETURNS int LANGUAGE sql AS 'INSERT INTO log VALUES (1) RETURNING id'`,
  )
  await cluster.caughtUp()
})
afterAll(() => cluster?.close())

const numbers = (length: number) => Array.from({ length }, (_, at) => at + 1)
const WHERE = 'SELECT inet_server_port() AS port FROM notes'
const LIST = { text: `${WHERE} WHERE id IN (${numbers(13_000).map(n => `$${n}`)})`, values: numbers(13_000) }
const CHAIN = { text: `${WHERE} WHERE ${'id = 1 OR '.repeat(1_000)} false` }
const PADDING = ' '.repeat(70_000)
const UNPARSED = [WHERE + ' '.repeat(9_000), WHERE + PADDING, `${WHERE} WHERE '' <> '${'x'.repeat(1_100_000)}'`]
const rowsOf = (node: string) => [{ port: Number(new URL(cluster.url(node)).port) }]

async function open(way: string, expected = /too long|session state/, urls = cluster.urls) {
  const lines: string[] = []
  const logger = { warn: (line: string) => expected.test(line) && lines.push(line) }
  if (way === 'library') {
    const db = await openWaiting(cluster, { logger, nodes: urls })
    onTestFinished(() => db.close())
    return { db, lines, query: (query: { text: string }) => db.session().query(query) }
  }
  const proxy = await startProxy({ primary: urls[0]!, replicas: urls[1]!, logger })
  onTestFinished(() => proxy.close())
  const client = await clientOf(proxy.url)
  return { db: proxy.db, lines, query: (query: { text: string }) => client.query(query) }
}

test.each(['library', 'proxy'])('%s: a replica serves long lists; other long reads are counted and logged', async way => {
  const { db, lines, query } = await open(way)
  for (const each of [LIST, CHAIN])
    await until(async () => (await query(each)).rows[0].port === rowsOf('replica-1')[0]!.port, 'a replica serves')
  expect(lines).toEqual([])
  const before = db.stats().reads.onPrimary['not-understood'] ?? 0
  for (const text of UNPARSED) expect((await query({ text })).rows).toEqual(rowsOf('primary'))
  expect(db.stats().reads.onPrimary['not-understood']).toBe(before + 3)
  expect([db.stats().writes.certain, lines.length]).toEqual([0, 1])
})

const LONG_CODE = { text: `${WHERE} WHERE id = lengthy()` }
const SETTINGS = { text: `${WHERE} WHERE coalesce(${numbers(101).map(n => `current_setting('app.s${n}', true)`)}) IS NULL` }

test.each([
  ['library', /public.lengthy runs code that is too long/, LONG_CODE],
  ['proxy', /public.lengthy runs code that is too long/, LONG_CODE],
  ['library', /more than 100 settings/, SETTINGS],
  ['proxy', /more than 100 settings/, SETTINGS],
  ['proxy', /before a Sync/, { text: `${WHERE} WHERE '' <> $1`, values: ['x'.repeat(1_100_000)] }],
])('%s: past a size, the primary serves, and one line says %s', async (way, expected, read) => {
  const { lines, query } = await open(way, expected)
  await until(async () => (await query({ text: WHERE })).rows[0].port === rowsOf('replica-1')[0]!.port, 'a replica serves')
  expect(lines).toEqual([])
  const linesAfterRead = async () => {
    expect((await query(read)).rows).toEqual(rowsOf('primary'))
    return lines.length
  }
  // Until the read's names have been looked up, the primary serves it for that reason.
  await until(async () => (await linesAfterRead()) > 0, 'the line')
  expect(await linesAfterRead()).toBe(1)
})

async function afterFirstRead(level: string, nodes = cluster.urls) {
  const db = await openWaiting(cluster, { nodes })
  onTestFinished(() => db.close())
  const client = await db.session().pool.connect()
  onTestFinished(() => client.release())
  await client.query(`BEGIN READ ONLY, ISOLATION LEVEL ${level}`)
  expect((await client.query(WHERE)).rows).toEqual(rowsOf('replica-1'))
  return client
}

test('a snapshot runs them on its replica, which refuses a write', async () => {
  const client = await afterFirstRead('REPEATABLE READ')
  for (const each of [LIST, CHAIN, ...UNPARSED]) expect((await client.query(each)).rows).toEqual(rowsOf('replica-1'))
  await expect(client.query(`${WHERE}; COMMIT ${PADDING}`)).rejects.toThrow(/cannot leave its replica.*longer than/)
  await expect(client.query(`DELETE FROM notes ${PADDING}`)).rejects.toMatchObject({ code: '25006' })
})

const NEW_WORDS = 'WITH NEWER SYNTAX'

/** The servers' URLs, behind relays that blank `NEW_WORDS`. So the servers accept a text that the parser rejects. */
function newerServers(): Promise<string[]> {
  const relayed = async (url: string) => {
    const relay = await tcpProxy(portOf(url))
    onTestFinished(() => relay.close())
    relay.onRequest = chunk => {
      const at = chunk.indexOf(NEW_WORDS)
      if (at >= 0) chunk.fill(' ', at, at + NEW_WORDS.length)
    }
    return withPort(url, relay.port)
  }
  return Promise.all(cluster.urls.map(relayed))
}

test.each(['library', 'proxy'])('%s: reads that the parser rejects are counted, and logged once', async way => {
  const { db, lines, query } = await open(way, /parser does not know|session state/, await newerServers())
  for (const text of [`${WHERE} ${NEW_WORDS}`, `${WHERE} ${NEW_WORDS} LIMIT 1`])
    expect((await query({ text })).rows).toEqual(rowsOf('primary'))
  expect([db.stats().reads.onPrimary['not-understood'], lines.length]).toEqual([2, 1])
})

test('a snapshot leaves it to its replica to accept or refuse a text that the parser rejects', async () => {
  const client = await afterFirstRead('REPEATABLE READ', await newerServers())
  expect((await client.query(`${WHERE} ${NEW_WORDS}`)).rows).toEqual(rowsOf('replica-1'))
  await expect(client.query(`${WHERE} ${NEW_WORDS}; COMMIT`)).rejects.toThrow(/cannot leave its replica.*does not parse/)
  await expect(client.query(`${WHERE} WHERE`)).rejects.toMatchObject({ code: '42601' })
})

test('a transaction that can move runs them on the primary', async () => {
  const client = await afterFirstRead('READ COMMITTED')
  expect((await client.query(WHERE + PADDING)).rows).toEqual(rowsOf('primary'))
})

test('a session reads what its long SELECT has written', async () => {
  const db = await openWaiting(cluster)
  onTestFinished(() => db.close())
  await cluster.pause('replica-1')
  onTestFinished(() => cluster.resume('replica-1'))
  for (const [at, rest] of [PADDING, `WHERE 1 IN (${numbers(20_000)})`].entries()) {
    const session = db.session()
    await session.query(`SELECT logged() ${rest}`)
    expect((await session.query('TABLE log')).rowCount).toBe(at + 1)
  }
})
