/** Commit wait and the checks for migrations behind PgBouncer, with the option `directUrl`. The last test changes the primary. */
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import knex from 'knex'
import { Sequelize } from 'sequelize'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { listen } from '../../../src/core/events/events.ts'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { attach as attachKnex } from '../../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../../src/orm/sequelize/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { Link } from '../../../src/testing/network/link.ts'
import { createWorkspace } from '../../../src/testing/workspace.ts'
import { selfSigned } from '../../proxy/certificate.ts'
import { portOf, SECRET, until, withPort } from '../../support/database.ts'
import { type PgBouncer, pgBouncerMissing, startPgBouncer } from '../../support/pgbouncer.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'
import { tlsMissing } from '../../support/tls-only.ts'

const REPLICA = 'replica-1'
const ENTRIES = "SELECT usename FROM pg_stat_activity WHERE application_name LIKE 'tidemark cw %'"
/** A replica must meet the bound for seconds on end, also on a busy machine. */
const COMMIT_WAIT = { guarantee: 'commit-wait', commitWaitMs: 500, waitForCatalog: true } as const
const LONG = { timeout: 40_000 }

describe.skipIf(pgBouncerMissing)('directUrl', () => {
  let cluster: Cluster
  const poolers: Record<string, PgBouncer> = {}
  let ids = 0

  beforeAll(async () => {
    cluster = await startCluster({ replicas: 1, links: true })
    await cluster.query('primary', 'CREATE TABLE items (id int PRIMARY KEY)')
    await cluster.query('primary', "CREATE ROLE ann LOGIN PASSWORD 'first'")
    await cluster.caughtUp()
    for (const node of cluster.nodes) poolers[node] = await startPgBouncer(plainUrl(node))
  })

  afterAll(async () => {
    await Promise.all(Object.values(poolers).map(pooler => pooler.close()))
    await cluster?.close()
  })

  /** The poolers use this address, so the cluster's network faults hit only the `directUrl`. */
  const plainUrl = (node: string) => cluster.url(node, { direct: true })
  const entries = () => cluster.query(cluster.primary, ENTRIES)
  const problemsOf = (db: Tidemark) => db.status().map(({ directUrlProblem }) => directUrlProblem)

  async function start(directUrls: Record<string, string | undefined> = {}, config: Partial<TidemarkConfig> = {}) {
    const name = `direct ${++ids}`
    const seen = { warnings: [] as string[], reached: false, skipped: 0, node: '' }
    const stop = listen(name, {
      'tidemark:read': ({ node }) => void Object.assign(seen, { node }),
      'tidemark:acknowledged': ({ reached, skipped }) => void Object.assign(seen, { reached, skipped: skipped?.length }),
    })
    const nodes = cluster.nodes.map(node => ({
      name: node,
      url: poolers[node]?.url,
      directUrl: node in directUrls ? directUrls[node] : cluster.url(node),
    }))
    const logger = { warn: (line: string) => void seen.warnings.push(line) }
    const db = await tidemark({ ...COMMIT_WAIT, name, nodes, logger, ...config })
    onTestFinished(() => db.close().finally(stop))
    return { db, seen, reports: () => seen.warnings.filter(line => line.includes('directUrl')) }
  }
  type Process = Awaited<ReturnType<typeof start>>

  /** Each round fails if a request fails, or if the reader misses the write. */
  function workUntil(writer: Process, reader: Process, what: string, condition: () => boolean | Promise<boolean>) {
    const round = async () => {
      const id = ++ids
      await writer.db.pool.query('INSERT INTO items VALUES ($1)', [id])
      expect((await reader.db.session().query('SELECT id FROM items WHERE id = $1', [id])).rows).toEqual([{ id }])
      await new Promise(resolve => setTimeout(resolve, 30))
      return condition()
    }
    return until(round, what, LONG.timeout)
  }

  async function lagBy(ms: number) {
    await cluster.lag(REPLICA, ms)
    onTestFinished(() => cluster.lag(REPLICA, 0))
  }

  test('each process shows an entry on one connection until it closes, and a healthy setup reports nothing', async () => {
    await lagBy(50)
    const [writer, reader] = [await start(), await start()]
    const control = await start({ primary: undefined, [REPLICA]: undefined })

    const isDone = async () => reader.seen.node === REPLICA && (await entries()).length === 2
    await workUntil(writer, reader, 'the replica serves, and two entries stand', isDone)
    expect([...writer.reports(), ...reader.reports()]).toEqual([])
    expect(writer.db.status().filter(node => 'directUrlProblem' in node)).toEqual([])
    expect(control.reports()).toEqual([expect.stringMatching(/cannot publish .* give each server a directUrl/)])

    await Promise.all([writer.db.close(), reader.db.close()])
    await expect.poll(entries, LONG).toEqual([])
  })

  test('an idle process closes the connection, and opens it again for the next request', async () => {
    const process = await start({}, { idleAfterMs: 1_000 })
    const hasEntry = async () => (await entries()).length === 1
    await workUntil(process, process, 'the entry stands', hasEntry)
    await expect.poll(entries, LONG).toEqual([])
    await workUntil(process, process, 'the entry stands again', hasEntry)
    expect(process.reports()).toEqual([])
  })

  test('each kind of wrong address is reported once, fails no request, and leaves the roles alone', async () => {
    await lagBy(50)
    const [refusing, silent] = [
      await Link.open(() => portOf(plainUrl('primary'))),
      await Link.open(() => portOf(plainUrl('primary'))),
    ]
    onTestFinished(async () => void (await Promise.all([refusing.close(), silent.close()])))
    refusing.cut()
    silent.halfOpen()
    const wrong: [string, RegExp][] = [
      [withPort(plainUrl('primary'), refusing.port), /ECONNRESET|EPIPE|terminated/],
      [withPort(plainUrl('primary'), silent.port), /no answer/],
      [poolers.primary!.url, /leads through a pooler/],
      [plainUrl(REPLICA), /leads to another server/],
      [plainUrl('primary').replace(/postgres$/, 'template1'), /opens the database "template1" instead of "postgres"/],
      [plainUrl('primary').replace(/\/\/.*@/, '//ann:wrong@'), /password authentication failed/],
    ]
    const processes = await Promise.all(wrong.map(([primary]) => start({ primary })))

    for (const [index, process] of processes.entries()) {
      const isReported = () => process.seen.node === REPLICA && problemsOf(process.db)[0] !== undefined
      await workUntil(processes.at(index - 1)!, process, `${wrong[index]![1]} is reported`, isReported)
    }

    // The silent address took five seconds, so the others have been retried by now.
    for (const [index, { db, reports }] of processes.entries()) {
      expect(problemsOf(db)).toEqual([expect.stringMatching(wrong[index]![1]), undefined])
      expect(reports()).toEqual([expect.stringContaining('the directUrl of primary cannot be used')])
      expect(db.status().map(({ role }) => role)).toEqual(['primary', 'replica'])
    }
    expect(await entries()).toEqual([])
  })

  test("a replica's wrong address is reported before a failover needs it", async () => {
    const process = await start({ [REPLICA]: plainUrl('primary') })
    await workUntil(process, process, 'the report', () => process.reports().length > 0)
    expect(problemsOf(process.db)).toEqual([undefined, 'it leads to another server'])
  })

  test.for(['cut', 'halfOpen'] as const)('after %s, the pooler takes over until the address works again', async fault => {
    await lagBy(50)
    const process = await start({}, { connectTimeoutMs: 3_000 })
    const other = await start({ primary: plainUrl('primary') })
    await workUntil(process, other, 'both entries stand', async () => (await entries()).length === 2)

    await cluster[fault]('primary')
    onTestFinished(() => cluster.heal('primary'))
    await workUntil(process, other, 'the report', () => problemsOf(process.db)[0] !== undefined)
    await workUntil(other, process, 'the replica still serves', () => process.seen.node === REPLICA)

    await cluster.heal('primary')
    const isBack = async () => problemsOf(process.db)[0] === undefined && (await entries()).length === 2
    await workUntil(other, process, 'the entry is back', isBack)
    expect(process.reports()).toHaveLength(1)
  })

  test('a user without privileges can show the entry', async () => {
    const process = await start({ primary: plainUrl('primary').replace(/\/\/.*@/, '//ann:first@') })
    const isDone = async () => (await entries()).some(({ usename }) => usename === 'ann') && process.seen.reached
    await workUntil(process, process, 'the entry stands', async () => (await entries()).length === 1)
    await workUntil(process, process, 'a write ends its wait early', isDone)
    expect(process.reports()).toEqual([])
  })

  test('with sessions, checks for migrations use it with a kept plan, and the pooler while it is cut', async () => {
    const relay = await tcpProxy(portOf(plainUrl('primary')))
    onTestFinished(() => relay.close())
    const requests: string[] = []
    const count = (text: string) => requests.filter(request => request.includes(text)).length
    relay.onRequest = chunk => requests.push(chunk.toString())
    const sessions = { guarantee: 'read-your-writes', commitWaitMs: undefined, secret: SECRET } as const
    const { db } = await start({ primary: withPort(plainUrl('primary'), relay.port) }, sessions)
    const readsOnReplica = async () => {
      // Without a commit, a check needs no fingerprint.
      await cluster.query('primary', 'INSERT INTO items VALUES ($1)', [++ids])
      const session = db.session()
      await session.query('SELECT answer()')
      return session.lastOutcome?.node === REPLICA
    }
    const define = (volatility: string) =>
      cluster.query(
        'primary',
        `CREATE OR REPLACE FUNCTION answer() RETURNS int ${volatility} LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'`,
      )
    await define('STABLE')

    await until(async () => (await readsOnReplica()) && count('execute tidemark_fingerprint') > 3, 'checks use the directUrl')
    expect(count('prepare tidemark_fingerprint')).toBe(1)
    await define('VOLATILE')
    await until(async () => !(await readsOnReplica()), 'the migration is noticed')

    await relay.close()
    await define('STABLE')
    await until(readsOnReplica, 'the next migration is noticed through the pooler')
  })

  test("attach() adds it to the ORM's primary and replicas", async () => {
    const loginOf = (node: string) => {
      const { hostname: host, port, username, password } = new URL(poolers[node]!.url)
      return { host, port: Number(port), username, password, database: 'postgres' }
    }
    const replication = { write: loginOf('primary'), read: [loginOf(REPLICA)] }
    const orm = new Sequelize({ dialect: 'postgres', replication, logging: false })
    onTestFinished(() => orm.close())
    const primary = { directUrl: plainUrl('primary').replace(/\/\/.*@/, '//') }
    const options = { ...COMMIT_WAIT, logger: { warn() {} }, primary }

    await expect(attachSequelize(orm, { ...options, replicas: [primary, primary] })).rejects.toThrow(/no such replica/)
    const db = await attachSequelize<Tidemark>(orm, { ...options, replicas: [primary] })

    await expect.poll(entries, LONG).toHaveLength(1)
    await expect.poll(() => problemsOf(db), LONG).toEqual([undefined, 'it leads to another server'])
  })

  /** Returns the TLS options of the user `bob`, who needs a client certificate at the server and at the returned pooler. */
  async function requireTls() {
    const workspace = await createWorkspace()
    const { certFile, keyFile, cert, key } = selfSigned(workspace.directory, 'server')
    const rules = String((await cluster.query('primary', 'SHOW hba_file'))[0]?.hba_file)
    const own = 'hostssl all bob all scram-sha-256 clientcert=verify-ca\nhost all bob all reject'
    writeFileSync(rules, `${own}\n${readFileSync(rules, 'utf8')}`)
    chownSync(keyFile, statSync(rules).uid, -1)
    const settings = { ssl_cert_file: certFile, ssl_key_file: keyFile, ssl_ca_file: certFile, ssl: 'on' }
    for (const [name, value] of Object.entries(settings)) await cluster.query('primary', `ALTER SYSTEM SET ${name} = '${value}'`)
    await cluster.query('primary', 'SELECT pg_reload_conf()')
    await cluster.query('primary', "CREATE ROLE bob SUPERUSER LOGIN PASSWORD 'first'")

    const readableKey = `${keyFile}.pooler`
    writeFileSync(readableKey, key, { mode: 0o644 })
    const sides = ['client', 'server'].flatMap(side => [
      [`${side}_tls_sslmode`, 'require'],
      [`${side}_tls_key_file`, readableKey],
      [`${side}_tls_cert_file`, certFile],
      [`${side}_tls_ca_file`, certFile],
    ])
    const pooler = await startPgBouncer(plainUrl('primary'), { users: { bob: 'first' }, settings: Object.fromEntries(sides) })
    onTestFinished(() => pooler.close().then(() => workspace.remove()))
    return { port: portOf(pooler.url), ssl: { ca: cert, cert, key } }
  }

  test.skipIf(tlsMissing)("it uses the ORM's client certificate, and its renewed password", async () => {
    const { port, ssl } = await requireTls()
    const directPort = portOf(plainUrl('primary'))
    let current = 'first'
    const password = (server: { port: number }) => (server.port === directPort ? current : 'first')
    const connection = { host: '127.0.0.1', port, user: 'bob', database: 'postgres', ssl, password: password as never }
    const orm = knex({ client: 'pg', connection })
    onTestFinished(() => orm.destroy())

    const primary = { directUrl: `postgres://127.0.0.1:${directPort}` }
    await attachKnex(orm, { ...COMMIT_WAIT, primary, logger: { warn() {} } })
    await expect.poll(entries, LONG).toEqual([{ usename: 'bob' }])

    current = 'second'
    await cluster.query('primary', "ALTER ROLE bob PASSWORD 'second'")
    const [{ pid } = {}] = await cluster.query('primary', ENTRIES.replace('usename', 'pid'))
    await cluster.query('primary', 'SELECT pg_terminate_backend($1)', [pid])
    await expect.poll(() => cluster.query('primary', `${ENTRIES} AND pid <> ${pid}`), LONG).toEqual([{ usename: 'bob' }])
  })

  test('it is given up when the pooler is pointed at another server, although it still answers', async () => {
    let target = 'primary'
    const link = await Link.open(() => portOf(plainUrl(target)))
    const pooler = await startPgBouncer(withPort(plainUrl('primary'), link.port))
    onTestFinished(() => pooler.close().then(() => link.close()))
    const { db } = await start({}, { nodes: [{ url: pooler.url, directUrl: plainUrl('primary') }] })
    await expect.poll(entries, LONG).toHaveLength(1)

    target = REPLICA
    await pooler.command('RECONNECT')
    await expect.poll(() => problemsOf(db), LONG).toEqual(['it leads to another server'])
  })

  test('writes stop waiting for a dead replica, also after a switchover', async () => {
    const [writer, reader] = [await start(), await start()]
    await workUntil(writer, reader, 'the replica serves', () => reader.seen.node === REPLICA)

    await cluster.kill(REPLICA)
    await workUntil(writer, reader, 'a write skips the replica', () => writer.seen.skipped === 1)

    await cluster.start(REPLICA)
    await cluster.caughtUp()
    await cluster.stop('primary')
    await cluster.promote(REPLICA)
    await expect.poll(entries, LONG).toHaveLength(2)
    writer.seen.skipped = 0
    await workUntil(writer, reader, 'a write skips the old primary', () => writer.seen.skipped === 1)
    expect([...writer.reports(), ...reader.reports()].filter(line => line.includes('directUrl'))).toEqual([])
  })
})
