/** Two processes share a Redis store, and their clients return no tokens. A child process writes, and this process reads. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import * as mysql from '../../src/engines/mysql/index.ts'
import { markTable } from '../../src/engines/mysql/tables/mark-table.ts'
import * as postgres from '../../src/engines/postgres/index.ts'
import { grantsFor } from '../../src/engines/postgres/server/grants/grants.ts'
import { type Ladder, replica } from '../../src/index.ts'
import { redisTokenStore } from '../../src/stores/redis/index.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { SECRET, withPort } from '../support/database.ts'
import { freezableClock } from '../support/freezable-clock.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { type RedisServer, redisMissing, startRedis } from '../support/redis-server.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'

const REPLICA = 'replica-1'
const PATIENCE = { timeout: 40_000, interval: 100 }

if (redisMissing !== undefined) console.warn(`test/stores/store-outage.long.test.ts: ${redisMissing}`)

describe.skipIf(redisMissing !== undefined)('a store in Redis', { timeout: 120_000 }, () => {
  describe('that fails, on PostgreSQL', () => describeOutages('postgres', () => startCluster({ replicas: 1 })))
  describeEachFlavor('that fails', flavor => describeOutages('mysql', () => startMysqlCluster({ flavor, replicas: 1 })))
})

function describeOutages(engine: 'postgres' | 'mysql', start: () => Promise<Cluster>): void {
  let cluster: Cluster
  let redis: RedisServer
  let lastId = 0

  beforeAll(async () => {
    redis = await startRedis()
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => Promise.all([cluster?.close(), redis?.close()]))

  function configFor(username?: string) {
    const password = engine === 'postgres' ? 'secret' : ''
    const urlOf = (node: string) => Object.assign(new URL(cluster.url(node)), username && { username, password }).href
    return {
      guarantee: 'read-your-writes',
      nodes: cluster.nodes.map(name => ({ name, url: urlOf(name) })),
      secret: SECRET,
      pollTimeoutMs: PATIENCE.timeout,
    }
  }

  async function openReader(username?: string, options = {}) {
    const client = new Redis(redis.url)
    const log: string[] = []
    const logger = { warn: (line: string) => log.push(line), info: (line: string) => log.push(line) }
    // A lookup that a busy machine delays must not pass for an outage.
    const store = redisTokenStore({ client, timeoutMs: PATIENCE.timeout })
    const config = { ...configFor(username), store, storeTimeoutMs: PATIENCE.timeout, logger, ...options }
    const db = await (engine === 'postgres' ? postgres.tidemark({ ...config, waitForCatalog: true }) : mysql.tidemark(config))
    onTestFinished(() => db.close().then(() => client.disconnect()))

    async function read(user: string, id: number, ladder?: Ladder) {
      const session = db.session(undefined, { user, ladder })
      const result = await (session as postgres.PostgresSession).query(`SELECT id FROM notes WHERE id = ${id}`)
      const rows: unknown[] = Array.isArray(result) ? result[0] : result.rows
      return { isFound: rows.length === 1, node: session.lastOutcome?.node, guarantee: session.lastOutcome?.guarantee }
    }
    /** Without trust in the store, a session is uncertain until it has asked the primary. */
    const trusts = (user: string) => db.session(undefined, { user }).ready()
    return { db, read, trusts, storeLog: () => log.filter(line => line.includes('token store')).join('\n') }
  }

  async function startWriter(username?: string) {
    const link = await tcpProxy(redis.port)
    const settings = { engine, config: configFor(username), redisUrl: withPort(redis.url, link.port) }
    const child = fork(join(import.meta.dirname, 'writer-process.mjs'), [JSON.stringify(settings)], { execArgv: [] })
    onTestFinished(async () => {
      child.kill('SIGKILL')
      await link.close()
    })
    await once(child, 'message')

    async function write(user: string): Promise<number> {
      child.send({ user, id: ++lastId })
      await once(child, 'message')
      return lastId
    }
    function connectTo({ port }: RedisServer): void {
      link.target = port
      link.cut()
    }
    function cutOff(): void {
      link.acceptAfterMs = 600_000
      link.cut()
    }
    function reconnect(): void {
      link.acceptAfterMs = 0
      connectTo(redis)
    }
    return { child, write, connectTo, cutOff, reconnect }
  }

  type Reader = Awaited<ReturnType<typeof openReader>>

  /** Pauses the replica, and proves that it serves Ann although it lags. Only a trusted store allows that. */
  async function expectReplicaReads({ read, trusts }: Reader, id: number): Promise<void> {
    await cluster.resume(REPLICA)
    await expect.poll(() => trusts('ann'), PATIENCE).toBe(true)
    await cluster.query('primary', `INSERT INTO notes VALUES (${++lastId})`)
    await cluster.caughtUp()
    await cluster.pause(REPLICA)
    await cluster.query('primary', `INSERT INTO notes VALUES (${++lastId})`)
    await expect.poll(() => read('ann', id), PATIENCE).toEqual({ isFound: true, node: REPLICA, guarantee: 'read-your-writes' })
  }

  async function startBoth(username?: string) {
    const [reader, writer] = await Promise.all([openReader(username), startWriter(username)])
    const id = await writer.write('ann')
    await expectReplicaReads(reader, id)
    return { reader, writer, id }
  }

  test('without the table, the start warns, and a write that the store lacks is missed', async () => {
    const setUp =
      engine === 'postgres'
        ? ["CREATE ROLE modest LOGIN PASSWORD 'secret' IN ROLE pg_monitor", 'DROP SCHEMA IF EXISTS tidemark_store CASCADE']
        : ['CREATE USER modest', 'GRANT REPLICATION CLIENT ON *.* TO modest']
    for (const sql of [...setUp, 'GRANT SELECT, INSERT ON notes TO modest']) await cluster.query('primary', sql)
    await cluster.caughtUp()

    const idle = await openReader('modest')
    await expect.poll(idle.storeLog, PATIENCE).toContain('cannot use the table')

    const { reader, writer } = await startBoth('modest')
    writer.cutOff()
    const id = await writer.write('ann')
    await expect.poll(() => reader.read('ann', id), PATIENCE).toMatchObject({ isFound: false })

    // With the SQL that the warning names, the same user misses nothing.
    const advice = /CREATE TABLE.*TO /.exec(idle.storeLog())?.[0]
    for (const sql of engine === 'postgres' ? [grantsFor(['modest'])] : `${advice}modest`.split(';'))
      await cluster.query('primary', sql)
    writer.child.kill('SIGKILL')
    const granted = await startBoth('modest')
    granted.writer.cutOff()
    expect(await granted.reader.read('ann', await granted.writer.write('ann'))).toMatchObject({ isFound: true })
  })

  if (engine === 'mysql') {
    test.each([
      ['sets no mark', '@@server_id', 0],
      ["sets a mark if another server has inserted the table's row", '@@server_id + 1', 1],
    ])('after the SQL of the warning, the first lookup %s', async (_, serverId, isMarked) => {
      const { advice } = markTable(() => Promise.reject(new Error('not used')))
      const setUp = advice.slice(advice.indexOf('CREATE'), advice.indexOf('; GRANT')).replace('@@server_id', serverId)
      for (const sql of ['DROP TABLE IF EXISTS tidemark_store_mark', ...setUp.split(';')]) await cluster.query('primary', sql)

      const { trusts } = await openReader()
      await trusts('bob')

      const rowOfTerm = 'SELECT ends > 0 AS isMarked FROM tidemark_store_mark WHERE LENGTH(reign) = 16'
      await expect.poll(() => cluster.query('primary', rowOfTerm), PATIENCE).toEqual([{ isMarked }])
    })

    test('a process that may only read the table does not try to claim a missing row at each lookup', async () => {
      const creator = await openReader()
      await creator.trusts('bob')
      await expect.poll(() => cluster.query('primary', 'SELECT id FROM tidemark_store_mark'), PATIENCE).toHaveLength(1)
      await creator.db.close()

      const setUp = ['CREATE USER viewer', 'GRANT SELECT, REPLICATION CLIENT ON *.* TO viewer', 'DELETE FROM tidemark_store_mark']
      for (const sql of setUp) await cluster.query('primary', sql)
      await cluster.resume(REPLICA)
      await cluster.caughtUp()
      const countUpdates = async () => Number((await cluster.query('primary', "SHOW GLOBAL STATUS LIKE 'Com_update'"))[0]!.Value)

      const clock = freezableClock()
      const { read, trusts } = await openReader('viewer', { clock })
      await expect.poll(() => read('bob', 0).then(() => trusts('bob')), PATIENCE).toBe(true)
      const before = await countUpdates()

      for (let lookup = 0; lookup < 4; lookup++) {
        clock.freeze(2_000)
        await expect.poll(() => trusts('bob'), PATIENCE).toBe(true)
      }
      // The pause after a refusal may end once on a slow machine.
      expect((await countUpdates()) - before).toBeLessThanOrEqual(1)
    })
  }

  test('a privileged process creates the table, logs nothing, and does not count its own statements', async () => {
    await cluster.query(
      'primary',
      engine === 'postgres' ? 'DROP SCHEMA IF EXISTS tidemark_store CASCADE' : 'DROP TABLE IF EXISTS tidemark_store_mark',
    )
    const readers = await Promise.all([openReader(), openReader()])

    for (const { db, read, trusts, storeLog } of readers) {
      await read('bob', 0)
      await expect.poll(() => trusts('bob'), PATIENCE).toBe(true)
      expect(storeLog()).toBe('')
      expect(db.stats().writes).toMatchObject({ certain: 0, uncertain: 0 })
    }
  })

  test.each(['is cut off', 'stays on a demoted server'])('no write is missed while the writer %s', async fault => {
    const { reader, writer } = await startBoth()
    if (fault === 'is cut off') writer.cutOff()
    else {
      const demoted = await startRedis('--replicaof', '127.0.0.1', String(redis.port))
      onTestFinished(() => demoted.close())
      writer.connectTo(demoted)
    }

    for (let i = 0; i < 30; i++) {
      const id = await writer.write('ann')
      expect(await reader.read('ann', id)).toEqual({ isFound: true, node: 'primary', guarantee: 'read-your-writes' })
    }
    await expect.poll(() => reader.trusts('ann').then(reader.storeLog), PATIENCE).toContain(`process ${writer.child.pid} on `)

    writer.reconnect()
    await expectReplicaReads(reader, lastId)
    expect(reader.storeLog()).toContain('the token store is trusted again')
  })

  test('no write is missed after the writer was killed, and no read fails without the primary', async () => {
    const { reader, writer, id: storedId } = await startBoth()
    writer.cutOff()
    const id = await writer.write('ann')
    writer.child.kill('SIGKILL')

    await expect.poll(() => reader.trusts('ann'), PATIENCE).toBe(true)
    for (const { read } of [reader, await openReader()]) expect(await read('ann', id)).toMatchObject({ isFound: true })
    expect(await reader.read('ann', id, [replica({ maxLagMs: 600_000 })])).toMatchObject({ isFound: true, node: 'primary' })

    // This process first reads the mark when the replica lags again, so only the saved floor lets it use the replica.
    const late = await openReader()
    await expectReplicaReads(reader, id)
    await expect.poll(() => late.read('ann', id), PATIENCE).toMatchObject({ isFound: true, node: REPLICA })

    await cluster.kill('primary')
    for (let isDowngraded = false; !isDowngraded;) {
      const { guarantee, ...served } = await reader.read('ann', storedId)
      expect(served).toEqual({ isFound: true, node: REPLICA })
      isDowngraded = guarantee === 'eventual'
    }
  })
}
