/** Serverless functions and test suites use a pool of one connection. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { SECRET } from '../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'

async function openPostgres(config) {
  const db = await onPostgres({ ...config, pool: { max: 1 } })
  const { pool } = db.session()
  return { db, query: sql => pool.query(sql), connect: () => pool.connect() }
}

async function openMysql(config) {
  const db = await onMysql({ ...config, pool: { connectionLimit: 1 } })
  const pool = db.session().pool.promise()
  return { db, query: sql => pool.query(sql), connect: () => pool.getConnection() }
}

function testPoolOfOne(start: () => Promise<Cluster>, openEngine) {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await start()
    await cluster.query('primary', 'create table notes (id int primary key)')
    await cluster.query('primary', 'insert into notes values (1)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  async function open(replicas = ['replica-1']) {
    const lines: string[] = []
    const pool = await openEngine({
      guarantee: 'read-your-writes',
      primary: cluster.url('primary'),
      replicas: replicas.map(name => cluster.url(name)),
      secret: SECRET,
      logger: { warn: line => lines.push(line) },
    })
    onTestFinished(() => pool.db.close())
    return { ...pool, warnings: () => lines.filter(line => /open transaction|uncommitted writes/.test(line)) }
  }

  describe.each([[[]], [['replica-1']]])('with the replicas %j', replicas => {
    test('a release that ends a transaction is logged once', async () => {
      const pool = await open(replicas)

      for (const id of [2, 3]) {
        const client = await pool.connect()
        await client.query('BEGIN')
        await client.query(`insert into notes values (${id})`)
        client.release()
      }

      expect(pool.warnings()).toHaveLength(1)
    })

    test('a release right behind an unawaited ROLLBACK is not logged', async () => {
      const pool = await open(replicas)
      const client = await pool.connect()
      await client.query('BEGIN')

      const rollback = client.query('ROLLBACK')
      client.release()
      await rollback
      await pool.query('select 1')

      expect(pool.warnings()).toEqual([])
    })

    test('a write reports its error while timers and queueMicrotask are faked', async () => {
      const pool = await open(replicas)
      vi.useFakeTimers({ toFake: ['setTimeout', 'setInterval', 'setImmediate', 'queueMicrotask'] })
      onTestFinished(() => void vi.useRealTimers())

      const insert = () => expect(pool.query('insert into notes values (1)')).rejects.toThrow(/duplicate/i)
      await Promise.all([insert(), insert()])
    })
  })

  test('a client whose BEGIN got no connection blocks nobody, even if it is never released', async () => {
    const pool = await open()
    await cluster.stop('primary')
    const abandoned = await pool.connect()
    await expect(abandoned.query('BEGIN')).rejects.toThrow()
    await cluster.start('primary')

    const holder = await pool.connect()

    // A late release must not free the slot of the next client.
    const order: string[] = []
    abandoned.release()
    const waiting = pool.connect().then(client => {
      order.push('next client')
      client.release()
    })
    await holder.query('select 1')
    order.push('release')
    holder.release()
    await waiting
    expect(order).toEqual(['release', 'next client'])
  })
}

describe('a pool of one, on PostgreSQL', () => testPoolOfOne(() => startCluster({ replicas: 1 }), openPostgres))
describeFlavor('mariadb', 'a pool of one', flavor => testPoolOfOne(() => startMysqlCluster({ flavor, replicas: 1 }), openMysql))
