/** A writer and a reader share a Redis store, which is killed and restarted. Then the primary is replaced. */
import { Redis } from 'ioredis'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import * as mysql from '../../src/engines/mysql/index.ts'
import * as postgres from '../../src/engines/postgres/index.ts'
import { redisTokenStore } from '../../src/stores/redis/index.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { NEVER_STUCK, SECRET } from '../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { type RedisServer, redisMissing, startRedis } from '../support/redis-server.ts'
import { whilePaused } from '../support/replicas.ts'
import { until } from '../support/until.ts'

describe.skipIf(redisMissing !== undefined)('writes that are shared through Redis', () => {
  describe('on PostgreSQL', () => describeFaults('postgres', () => startCluster({ replicas: 2 })))
  describeEachFlavor('with GTIDs', flavor => describeFaults('mysql', () => startMysqlCluster({ flavor, replicas: 2 })))
})

function describeFaults(engine: 'postgres' | 'mysql', start: () => Promise<Cluster>): void {
  let cluster: Cluster
  let redis: RedisServer
  let writer: postgres.Tidemark
  let reader: postgres.Tidemark
  const clients: Redis[] = []
  let lastId = 0

  beforeAll(async () => {
    redis = await startRedis()
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY)')
    await cluster.caughtUp()
    writer = await open()
    reader = await open()
  }, MYSQL_START_MS)

  afterAll(async () => {
    await Promise.all([writer?.close(), reader?.close()])
    for (const client of clients) client.disconnect()
    await Promise.all([cluster?.close(), redis?.close()])
  })

  function open(): Promise<postgres.Tidemark> {
    const client = new Redis(redis.url, { enableOfflineQueue: false }).on('error', () => {})
    clients.push(client)
    const tidemark = (engine === 'mysql' ? mysql : postgres).tidemark as typeof postgres.tidemark
    return tidemark({
      guarantee: 'read-your-writes',
      ...NEVER_STUCK,
      nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name) })),
      secret: SECRET,
      store: redisTokenStore({ client, timeoutMs: PATIENCE_MS }),
      storeTimeoutMs: PATIENCE_MS,
      pollTimeoutMs: PATIENCE_MS,
      lostWrites: 'error',
      logger: { warn() {} },
    })
  }

  async function share(
    audience: { users?: string[]; objects?: string[] } = { users: ['ann'], objects: ['doc'] },
  ): Promise<number> {
    await writer.session().query(`INSERT INTO notes VALUES (${++lastId})`)
    await writer.shareWrites(audience)
    return lastId
  }

  async function read(session: postgres.PostgresSession, id: number) {
    const result = await session.query(`SELECT id FROM notes WHERE id = ${id}`)
    const rows: unknown[] = Array.isArray(result) ? result[0] : result.rows
    return { isFound: rows.length === 1, isOnReplica: session.lastOutcome?.reason === undefined, freshness: session.freshness }
  }

  async function including(object: string): Promise<postgres.PostgresSession> {
    const session = reader.session()
    await session.includeWritesTo(object)
    return session
  }

  const readBoth = async (id: number) => [
    await read(await including('doc'), id),
    await read(reader.session(undefined, { user: 'ann' }), id),
  ]
  const FOUND = { isFound: true, freshness: 'fresh' }

  /** Waits until lagging replicas serve both readers. Only a store that is trusted, and knows both, allows that. */
  async function untilOffloaded(replicas = cluster.replicas): Promise<void> {
    const isOffloaded = async () => {
      await cluster.query(cluster.primary, `INSERT INTO notes VALUES (${++lastId})`)
      return (await readBoth(lastId)).every(({ isOnReplica }) => isOnReplica)
    }
    await until(() => whilePaused(cluster, isOffloaded, replicas), 'lagging replicas serve the readers')
  }

  test('no write is missed if Redis is killed and restarted, and reads return to the replicas', async () => {
    await untilOffloaded()

    await whilePaused(cluster, async () => {
      const before = await share()
      await redis.stop()
      expect(await readBoth(before)).toMatchObject([FOUND, FOUND])

      const during = await share()
      expect(await readBoth(during)).toMatchObject([FOUND, FOUND])

      await redis.restart()
      await until(() => clients.every(({ status }) => status === 'ready'), 'the clients have reconnected')
      expect(await readBoth(during)).toMatchObject([FOUND, FOUND])
      expect(await readBoth(await share())).toMatchObject([FOUND, FOUND])
    })

    await untilOffloaded()
  })

  test('after a failover, readers see the write that has survived, and are not told of the one that is lost', async () => {
    await untilOffloaded()
    await cluster.pause('replica-2')
    const kept = await share()
    await cluster.caughtUp('replica-1')

    await cluster.pauseReceiver('replica-2')
    await cluster.caughtUp('replica-1')
    await cluster.pauseReceiver('replica-1')
    const lost = await share({ objects: ['doc'] })
    const early = await including('doc')
    expect(await read(early, lost)).toMatchObject(FOUND)

    await cluster.kill('primary')
    await cluster.promote('replica-1')
    await cluster.resumeReceiver('replica-2')
    const hasFailedOver = (db: postgres.Tidemark) =>
      db.wake().then(() => db.status().some(({ node, role, usable }) => node === 'replica-1' && role === 'primary' && usable))
    await until(async () => (await hasFailedOver(reader)) && hasFailedOver(writer), 'both use the new primary')

    expect(await read(await including('doc'), kept)).toMatchObject(FOUND)
    for (const session of [early, await including('doc')]) {
      expect(await read(session, lost)).toMatchObject({ isFound: false, freshness: 'fresh' })
    }

    await cluster.resume('replica-2')
    await untilOffloaded(['replica-2'])
  })
}
