/** An address that always leads to the primary decides, as a virtual IP or a `-rw` service does: here a proxy on real servers. */

import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, portOf, SECRET, until, withPort } from '../../support/database.ts'
import { failure, settled } from '../../support/failover.ts'
import { partsOf } from '../../support/inside.ts'
import { BEYOND_PATIENCE_MS } from '../../support/patience.ts'
import { killPrimary, promoteBesidePrimary } from '../../support/promotion.ts'
import { type TcpProxy, tcpProxy } from '../../support/tcp-proxy.ts'

const SAVE = 'INSERT INTO notes (body) VALUES ($1)'
const FAST = { pollIntervalMs: 50, pollTimeoutMs: 5_000 }

let cluster: Cluster
let address: TcpProxy
let db: Tidemark
let warnings: string[]

beforeEach(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  await cluster.caughtUp()
  address = await tcpProxy(portOf(cluster.url('primary')))
  warnings = []
})
afterEach(async () => {
  await db?.close()
  await address?.close()
  await cluster?.close()
})

const options = (): Partial<TidemarkConfig> => ({
  ...FAST,
  authority: withPort(cluster.url('primary'), address.port),
  logger: { warn: message => void warnings.push(String(message)) },
})
const statusOf = (node: string) => db.status().find(status => status.node === node)!
const isPrimary = (node: string) => statusOf(node).role === 'primary' && statusOf(node).usable
const save = (body: string) => settled(db.session().query(SAVE, [body]), 'a write')
const bodies = async (node: string) =>
  (await cluster.query<{ body: string }>(node, 'SELECT body FROM notes ORDER BY body')).map(({ body }) => body)

/** New connections reach `node` from now on. Old ones stay where they are. */
const moveTo = (node: string) => {
  address.target = portOf(cluster.url(node))
}

describe('the servers are listed one by one', () => {
  beforeEach(async () => {
    db = await openWaiting(cluster, options())
    await save('before')
    await cluster.caughtUp()
  })

  test('a standby is promoted by mistake, and another one follows it: it gets nothing', async () => {
    await promoteBesidePrimary(cluster, 'replica-1')
    await until(() => statusOf('replica-1').role === 'primary', 'the promotion is seen')
    await until(() => statusOf('replica-2').timeline === statusOf('replica-1').timeline, 'a standby follows it')
    for (const body of ['1', '2']) await save(body)
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['1', '2', 'before'], ['before']])
    expect(statusOf('replica-1').problem).toMatch(/primary was chosen as the primary/)
  })

  test('a planned switch: writes follow the address, although the old primary still takes them', async () => {
    // No standby follows the promoted server, so only the authority can decide for it.
    await cluster.promote('replica-1', { repoint: false })
    moveTo('replica-1')
    await until(() => isPrimary('replica-1'), 'the address is followed')
    await save('after')
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['before'], ['after', 'before']])
    expect(db.authority).toEqual({ name: `127.0.0.1:${address.port}`, primary: 'replica-1', problem: undefined })
  })

  test('the address leads to a standby: checked-out clients commit nothing more on the old primary', async () => {
    const [busy, held] = [await db.pool.connect(), await db.pool.connect()]
    for (const client of [busy, held]) client.on('error', () => {})
    await held.query("SET application_name = 'worker'")
    await busy.query('BEGIN')
    await busy.query(SAVE, ['open'])
    moveTo('replica-1')
    await until(() => db.authority?.primary === 'replica-1', 'the address is followed')
    const errors = [await failure(busy.query('COMMIT')), await failure(held.query(SAVE, ['single']))]
    for (const client of [busy, held]) client.release()
    expect(errors).toMatchObject([{ code: 'TIDEMARK_OUTCOME_UNKNOWN' }, { code: 'TIDEMARK_OUTCOME_UNKNOWN' }])
    expect(await bodies('primary')).toEqual(['before'])
  })

  test('a failover: the promoted server gets writes once the address leads to it, and not before', async () => {
    await killPrimary(cluster, { successor: 'replica-1' })
    await cluster.promote('replica-1')
    await until(() => statusOf('replica-1').role === 'primary', 'the promotion is seen')
    expect(await failure(save('too soon'))).toBeInstanceOf(Error)
    await until(() => warnings.some(message => /Its last response still applies/.test(message)), 'its silence is told')
    moveTo('replica-1')
    await until(() => isPrimary('replica-1'), 'the address is followed')
    await save('after')
    expect(await bodies('replica-1')).toEqual(['after', 'before'])
    expect(warnings.filter(message => /did not name a usable primary/.test(message))).toEqual([
      expect.stringMatching(/^127\.0\.0\.1:\d+ did not name a usable primary: .* Its last response still applies: primary\.$/),
    ])
  })
})

test('a reader address that alternates between replicas keeps its connections, although it is not marked as balanced', async () => {
  const ports = cluster.replicas.map(replica => portOf(cluster.url(replica)))
  const reader = await tcpProxy(ports[0]!, connection => ports[connection % ports.length]!)
  onTestFinished(() => reader.close())
  const replicas = [{ name: 'reader', url: withPort(cluster.url('primary'), reader.port) }]
  const config = {
    guarantee: 'read-your-writes',
    waitForCatalog: true,
    secret: SECRET,
    pool: { max: 6, idleTimeoutMillis: BEYOND_PATIENCE_MS },
  }
  db = await tidemark({ ...options(), ...config, authority: undefined, primary: cluster.url('primary'), replicas })
  const pool = partsOf(db).core.nodes[1]!.pool
  let logins = 0
  pool.on('connect', () => logins++)
  const readOnce = () => db.session().query('SELECT * FROM notes')

  for (let page = 0; page < 20; page++) await Promise.all(Array.from({ length: 6 }, readOnce))

  expect(logins).toBeGreaterThan(0)
  expect(logins, 'logins for 120 reads').toBeLessThan(20)
})

describe('the address itself is the node for writes', () => {
  test('it moves while connections to the old primary still work: writes follow', async () => {
    const url = withPort(cluster.url('primary'), address.port)
    db = await tidemark({
      guarantee: 'read-your-writes',
      waitForCatalog: true,
      ...options(),
      primary: { name: 'rw', url },
      replicas: [{ name: 'ro', url: cluster.url('replica-2'), balanced: true }],
      secret: SECRET,
    })
    await save('before')
    await cluster.caughtUp()
    await promoteBesidePrimary(cluster, 'replica-1')
    const { timeline } = statusOf('rw')
    moveTo('replica-1')
    await until(() => statusOf('rw').timeline! > timeline!, 'the move is noticed')
    for (const body of ['1', '2', '3']) await save(body)
    expect([await bodies('primary'), await bodies('replica-1')]).toEqual([['before'], ['1', '2', '3', 'before']])
  })

  test('it moves after the old primary has returned as a standby: open connections to that one fail no write', async () => {
    const url = withPort(cluster.url('primary'), address.port)
    const servers = { primary: { name: 'rw', url }, replicas: [], pool: { idleTimeoutMillis: BEYOND_PATIENCE_MS } }
    db = await tidemark({
      guarantee: 'read-your-writes',
      ...options(),
      ...servers,
      waitForCatalog: true,
      secret: SECRET,
      idleAfterMs: BEYOND_PATIENCE_MS,
    })
    await cluster.stop('primary')
    await cluster.promote('replica-1')
    await cluster.rejoin('primary')
    await until(() => statusOf('rw').role === 'replica' && statusOf('rw').usable, 'the standby is seen')
    await db.eventual.query('SELECT * FROM notes', [], { on: 'replica' })

    moveTo('replica-1')
    await until(() => isPrimary('rw'), 'the address is followed')
    await save('after')

    expect(await bodies('replica-1')).toEqual(['after'])
  })
})

test.each([true, false])('a writer and a reader name change places after a failover (authority: %s)', async hasAuthority => {
  const reader = await tcpProxy(portOf(cluster.url('replica-1')))
  onTestFinished(() => reader.close())
  const { authority, ...others } = options()
  db = await tidemark({
    guarantee: 'read-your-writes',
    waitForCatalog: true,
    ...others,
    ...(hasAuthority && { authority }),
    primary: { name: 'rw', url: withPort(cluster.url('primary'), address.port) },
    replicas: [{ name: 'ro', url: withPort(cluster.url('primary'), reader.port) }],
    secret: SECRET,
    idleAfterMs: 600_000,
  })
  await killPrimary(cluster, { successor: 'replica-1' })
  await cluster.promote('replica-1')
  await until(() => statusOf('ro').role === 'primary', 'the promotion is seen')
  moveTo('replica-1')
  const author = db.session()
  await until(() => author.query(SAVE, ['after']).then(Boolean, () => false), 'writes succeed')
  await until(() => statusOf('rw').timeline === 2, 'both names lead to the new primary')
  reader.target = portOf(cluster.url('replica-2'))
  await until(() => isPrimary('rw') && statusOf('ro').role === 'replica', 'the names are followed')
  await save('later')
  const isServed = async () => (await author.query('SELECT * FROM notes')).rows.length > 0 && author.lastOutcome?.node === 'ro'
  await until(isServed, 'the replica serves')
  expect([statusOf('rw').timeline, warnings.filter(line => /Rebuild|lost/.test(line))]).toEqual([2, []])
})
