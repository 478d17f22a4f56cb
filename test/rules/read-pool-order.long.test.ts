/** The read pool answers as a plain pool on one replica: a read never shows an older state than an earlier one. */

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { isDeepStrictEqual } from 'node:util'
import { afterEach, beforeAll, expect, onTestFinished, test } from 'vitest'
import { collect } from '../support/failover.ts'
import { partsOf } from '../support/inside.ts'
import { until } from '../support/until.ts'
import { DRIVERS } from './table/drivers.ts'
import { type Caller, describeRule, type Exception, newId, REPLICA, Table, User } from './table/index.ts'
import type { Engine } from './table/servers.ts'
import { openShop, openShops, openWithTwoReplicas, type Path, type Shop } from './two-pools/shops.ts'

const REPLICAS = [REPLICA, 'replica-2']

const schema = (engine: Engine) => [
  engine === 'mysql' ? 'CREATE TABLE views (id int) ENGINE = MEMORY' : 'CREATE UNLOGGED TABLE views (id int)',
]

const volatileFunction = (engine: Engine) => [
  engine === 'mysql'
    ? 'CREATE FUNCTION has_effect() RETURNS int DETERMINISTIC NO SQL RETURN 1'
    : "CREATE FUNCTION has_effect() RETURNS int VOLATILE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'",
]

describeRule('the read pool never goes back in time', { replicas: 2, schema: volatileFunction }, servers => {
  const where = `SELECT port FROM ${servers.here}`
  const nodeOf = async ({ send }: Path) => servers.nodeAt((await send('replica', where))[0].port)!
  const untilOnReplica = (path: Path) => until(async () => (await nodeOf(path)) !== 'primary', `a replica serves ${path.name}`)
  let twoReplicas: Shop

  beforeAll(async () => {
    twoReplicas = await openShop(servers, { replicas: REPLICAS.map(name => servers.url(name)) })
    await until(async () => new Set(await nodesOfRequests()).size === 2, 'requests spread over the replicas')
    return () => twoReplicas.close()
  })

  afterEach(async () => {
    for (const replica of REPLICAS) await servers.cluster.resume(replica)
    await servers.cluster.caughtUp()
  })

  async function nodesOfRequests(): Promise<string[]> {
    const [path] = twoReplicas.paths
    const nodes = await Promise.all([1, 2, 3, 4].map(() => path.site.request(new Map(), () => nodeOf(path), {})))
    return nodes.filter(node => node !== 'primary')
  }

  /** Waits until the jobs are on their first choice, so that no return to it falls into a test. Returns that replica. */
  async function untilOnFirstChoice(): Promise<string> {
    const { cluster, executor } = partsOf(twoReplicas.db).core
    const { ranks } = executor.callers.ofReadPool.shared(undefined)
    let replica = ''

    async function isFirstChoice(): Promise<boolean> {
      replica = await nodeOf(twoReplicas.paths[0])
      const rank = ranks.get(cluster.nodes[servers.cluster.nodes.indexOf(replica)]!)
      return rank !== undefined && cluster.nodes.every(node => node.role !== 'replica' || (ranks.get(node) ?? 0) >= rank)
    }
    await until(isFirstChoice, 'the first choice serves')
    return replica
  }

  /** Returns a read of a row that only the primary has. */
  async function insertWhilePaused(): Promise<string> {
    for (const replica of REPLICAS) await servers.cluster.pause(replica)
    const id = newId()
    await servers.cluster.query('primary', `INSERT INTO notes VALUES (${id})`)
    return `SELECT id FROM notes WHERE id = ${id}`
  }

  test('concurrent jobs stay on one replica, on every path', async () => {
    const { paths } = twoReplicas
    for (const path of paths) await untilOnReplica(path)
    await untilOnFirstChoice()

    const nodes = await Promise.all([...paths, ...paths, ...paths].map(nodeOf))
    expect(new Set(nodes.filter(node => node !== 'primary')).size).toBe(1)
  })

  test("each of an ORM's readers stays on its own replica, and its option replication uses both", async () => {
    const shops = await openWithTwoReplicas(servers, REPLICAS)
    onTestFinished(async () => void (await Promise.all(shops.map(shop => shop.close()))))

    for (const path of shops.flatMap(shop => shop.paths)) {
      const expected = REPLICAS.filter(replica => !path.name.includes(' on ') || path.name.endsWith(replica))
      const isSpreadAsExpected = async () => {
        const nodes = await Promise.all(Array.from({ length: 6 }, () => nodeOf(path)))
        return isDeepStrictEqual(new Set(nodes), new Set(expected))
      }
      await until(isSpreadAsExpected, `${path.name} reads from ${expected.join(' and ')}`)
    }
  })

  /** Runs `page` in a request of a server that has no middleware. */
  async function withoutMiddleware<T>(page: () => Promise<T>): Promise<T> {
    let result: Promise<T> | undefined
    await using server = createServer((_, response) => {
      result = page()
      response.setHeader('Connection', 'close').end()
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    await fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).then(response => response.text())
    return result!
  }

  test('without the middleware, requests spread over the replicas, and each stays on its own', async () => {
    const { paths } = twoReplicas
    for (const path of paths) await untilOnReplica(path)

    const pages = new Set<string>()
    await until(async () => {
      const nodes = await withoutMiddleware(() => Promise.all(paths.map(nodeOf)))
      pages.add([...new Set(nodes)].sort().join())
      return REPLICAS.every(replica => pages.has(replica))
    }, 'each replica has served a whole request')

    expect(pages).not.toContain(REPLICAS.join())
  })

  test("without the middleware, a read on the primary binds its own request, and nobody else's", async () => {
    const { db, paths } = twoReplicas
    const [path] = paths
    await untilOnReplica(path)
    const read = await insertWhilePaused()

    const rows = await withoutMiddleware(async () => {
      const client = await DRIVERS[servers.engine].checkOut(db.replica.pool)
      await client.query(servers.engine === 'mysql' ? 'START TRANSACTION' : 'BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY')
      await client.query(read)
      await client.query('COMMIT').finally(client.release)
      return path.send('replica', read)
    })

    expect(rows).toHaveLength(1)
    await withoutMiddleware(() => untilOnReplica(path))
  })

  test("a client's lag check describes the server of its reads, also in a request", async () => {
    const { db, site } = twoReplicas.paths[0]
    const isMysql = servers.engine === 'mysql'
    const lagCheck = isMysql ? 'SHOW REPLICA STATUS' : 'SELECT pg_last_wal_replay_lsn()'
    async function story(): Promise<(string | undefined)[]> {
      const client = await DRIVERS[servers.engine].checkOut(db.replica.pool)
      using reads = collect('tidemark:read')
      for (const sql of [lagCheck, where, lagCheck, where]) await client.query(sql)
      client.release()
      return reads.messages.map(({ node }) => node).filter(node => node !== 'primary')
    }

    await untilOnFirstChoice()
    expect(new Set(await story()).size).toBe(1)
    expect(new Set(await site.request(new Map(), story, {})).size).toBe(1)
  })

  /** Runs `read` through the read pool, in a transaction and beside a function that Tidemark sends to the primary. */
  async function readOnPrimary({ db }: Pick<Shop, 'db'>, read: string): Promise<void> {
    const driver = DRIVERS[servers.engine]
    const client = await driver.checkOut(db.replica.pool)
    await client.query(servers.engine === 'mysql' ? 'START TRANSACTION' : 'BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY')
    expect(await client.query(read)).toHaveLength(1)
    await client.query('COMMIT').finally(client.release)

    expect(await driver.query(db.replica.pool, `${read} AND has_effect() = 1`)).toHaveLength(1)
  }

  test("a job's statement that needs the primary keeps no other job from the replicas, also through ORMs", async () => {
    const shops = await openShops(servers)
    onTestFinished(async () => void (await Promise.all(shops.map(shop => shop.close()))))
    const paths = shops.flatMap(shop => shop.paths)
    for (const path of paths) await untilOnReplica(path)
    const read = await insertWhilePaused()

    for (const shop of shops) await readOnPrimary(shop, read)
    for (const path of paths) await untilOnReplica(path)
  })

  test('a job with a session that has read on the primary returns to a replica only when that has caught up', async () => {
    const { db, paths } = twoReplicas
    const session = db.session()
    for (const path of paths) await session.run(() => untilOnReplica(path))
    const read = await insertWhilePaused()

    await session.run(async () => {
      await readOnPrimary(twoReplicas, read)
      for (const { name, send } of paths) expect(await send('replica', read), name).toHaveLength(1)

      for (const replica of REPLICAS) await servers.cluster.resume(replica)
      for (const path of paths) await untilOnReplica(path)
    })
  })

  if (servers.engine !== 'postgres') return

  test('workers import a snapshot that another transaction has exported', async () => {
    const { db } = twoReplicas
    await untilOnFirstChoice()
    const clients = await Promise.all([1, 2, 3, 4].map(() => db.replica.pool.connect()))
    for (const client of clients) await client.query('BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY')

    const [leader, ...workers] = clients
    await leader.query(where)
    const { id } = (await leader.query('SELECT pg_export_snapshot() AS id')).rows[0]
    const imports = await Promise.allSettled(workers.map(worker => worker.query(`SET TRANSACTION SNAPSHOT '${id}'`)))

    for (const client of clients) await client.query('ROLLBACK').finally(() => client.release())
    expect(imports.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'fulfilled'])
  })

  // PgBouncer would wait fifteen seconds before it logs in to the restarted server.
  if (servers.kind === 'PgBouncer') return

  test('jobs that have read on the primary during an outage return to a replica only when that has caught up', async () => {
    const shop = await openShop(servers)
    onTestFinished(async () => void (await shop.close()))
    const [path] = shop.paths
    await untilOnReplica(path)
    const read = await insertWhilePaused()

    await shop.db.removeNode(shop.db.status().find(({ role }) => role === 'replica')!.node)
    expect(await path.send('replica', read)).toHaveLength(1)
    await shop.db.addNode(servers.url(REPLICA))
    await until(() => shop.db.status().every(({ usable }) => usable), 'the replica is back')
    for (const { name, send } of shop.paths) expect(await send('replica', read), name).toHaveLength(1)

    await servers.cluster.resume(REPLICA)
    await untilOnReplica(path)
  })

  test('jobs return to their replica after its restart, so a rolling restart does not gather all processes on one', async () => {
    const [path] = twoReplicas.paths
    const home = await untilOnFirstChoice()

    await servers.cluster.stop(home)
    await until(async () => ![home, 'primary'].includes(await nodeOf(path)), 'the other replica serves')
    await servers.cluster.start(home)
    await until(async () => (await nodeOf(path)) === home, `${home} serves again`)
  })
})

describeRule('a join with a table that replicas lack binds its request', { schema }, servers => {
  const except: Exception = ({ mode, path }) => {
    if (servers.engine === 'mysql' && path === 'transaction') return 'beside a MEMORY table, no transaction runs on a replica'
    return mode !== 'sessions' && 'its fence needs every commit'
  }

  test('on every path', async () => {
    await using table = await Table.open(servers, { except })

    await table.each(async (cell, together) => {
      const id = await together(async () => newId())
      const [read, join] = ['', ' LEFT JOIN views USING (id)'].map(more => `SELECT id FROM notes${more} WHERE id = ${id}`)
      await cell.untilOnReplica()
      await cell.read(join)
      await together(async () => {
        await servers.cluster.pause(REPLICA)
        await servers.cluster.query('primary', `INSERT INTO notes VALUES (${id})`)
      })

      const page = async (caller: Caller) => [(await caller.read(join)).length, (await caller.read(read)).length]
      expect(await cell.request(page, { user: new User() })).toEqual([1, 1])
    })
  })
})
