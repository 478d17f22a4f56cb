/** After a clean switchover, logins take over a second, as when a whole fleet reconnects. No read may report a lost write. */
import { expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { clientOf, proxyOf } from '../../proxy/fixtures.ts'
import { openWaiting, portOf, SECRET, until, withPort } from '../../support/database.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'

const LOGIN_MS = 1_500
const SAVE = 'INSERT INTO notes VALUES ($1)'
const FIND = 'SELECT id FROM notes WHERE id = $1'
/** Stays in flight on a replica until the test opens the gate there. */
const GATED = '/* tidemark: replica */ SELECT id FROM notes, gate() WHERE id = $1'

/** Both addresses lead through a relay. The standby that takes over is not listed, so only its history tells what it has kept. */
async function startServers() {
  const cluster = await startCluster({ replicas: 2 })
  onTestFinished(() => cluster.close())
  await cluster.query(
    'primary',
    `CREATE TABLE notes (id int);
     CREATE FUNCTION gate() RETURNS void STABLE LANGUAGE plpgsql
       AS 'BEGIN IF pg_is_in_recovery() THEN PERFORM pg_advisory_xact_lock_shared(1); END IF; END'`,
  )
  await cluster.caughtUp()

  const relays = [await tcpProxy(portOf(cluster.url('primary'))), await tcpProxy(portOf(cluster.url('replica-2')))]
  onTestFinished(async () => void (await Promise.all(relays.map(relay => relay.close()))))

  async function switchOver(): Promise<void> {
    for (const relay of relays) relay.acceptAfterMs = LOGIN_MS
    await cluster.stop('primary')
    await cluster.promote('replica-1')
    relays[0]!.target = portOf(cluster.url('replica-1'))
  }

  return { cluster, nodes: relays.map(({ port }) => withPort(cluster.url('primary'), port)), switchOver }
}

/** Resolves to a read that waits at the gate. On a busy machine the primary may serve the first attempts. */
async function holdAtGate<T>(cluster: Cluster, read: () => Promise<T>): Promise<{ readonly answer: Promise<T> }> {
  const held = async () =>
    (await cluster.query('replica-2', "SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted")).length
  const before = await held()

  let answer: Promise<T> | undefined
  await until(async () => {
    answer ??= read().finally(() => (answer = undefined))
    return (await held()) > before
  }, 'the read waits on the replica')
  return { answer: answer! }
}

async function proxyClient(url: string, token: string) {
  const client = await clientOf(url)
  const warnings: unknown[] = []
  client.on('notice', ({ message }) => warnings.push(message))
  await client.query(`SET tidemark.token = '${token}'`)
  return (text: string, id: number) => client.query(text, [id]).then(({ rows }) => ({ rows, warnings }))
}

test('a surviving write is not reported, by a read that was in flight or by a later one', async () => {
  const { cluster, nodes, switchOver } = await startServers()
  const config = {
    guarantee: 'read-your-writes',
    nodes,
    secret: SECRET,
    connectTimeoutMs: PATIENCE_MS,
    idleAfterMs: 300_000,
    logger: { warn() {} },
  }
  const db = await openWaiting(cluster, { ...config, lostWrites: 'error' })
  onTestFinished(() => db.close())
  db.pool.on('error', () => {})
  const proxy = await proxyOf({ ...config, name: 'proxy' })

  const author = db.session()
  await author.run(() => db.pool.query(SAVE, [1]))
  await cluster.caughtUp()
  const token = author.token()!

  async function throughPool(text: string) {
    const session = db.session(token)
    const { rows } = await session.run(() => db.pool.query(text, [1]))
    return { rows, freshness: session.freshness }
  }

  const gate = await clientOf(cluster.url('replica-2'))
  await gate.query('SELECT pg_advisory_lock(1)')
  const earlyClient = await proxyClient(proxy.url, token)
  const inPool = await holdAtGate(cluster, () => throughPool(GATED))
  const inProxy = await holdAtGate(cluster, () => earlyClient(GATED, 1))

  const knowsNewPrimary = (nodes: ReturnType<typeof db.status>) =>
    nodes.some(({ role, timeline }) => role === 'primary' && timeline === 2)
  await switchOver()
  await until(() => [db.status(), proxy.db.status()].every(knowsNewPrimary), 'both processes know the new timeline')
  await gate.query('SELECT pg_advisory_unlock(1)')

  const laterInProxy = proxyClient(proxy.url, token).then(read => read(FIND, 1))
  const laterInPool = [FIND, `/* tidemark: primary */ ${FIND}`].map(throughPool)
  const rows = [{ id: 1 }]
  expect(await Promise.all([inPool.answer, ...laterInPool, inProxy.answer, laterInProxy])).toEqual([
    ...Array(3).fill({ rows, freshness: 'fresh' }),
    ...Array(2).fill({ rows, warnings: [] }),
  ])
})
