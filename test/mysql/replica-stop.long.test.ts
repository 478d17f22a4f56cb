/** A server that shuts down may interrupt a read with the error of KILL QUERY. */
import { createConnection } from 'mysql2/promise'
import { expect, onTestFinished, test } from 'vitest'
import { portOf, withPort } from '../support/database.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { REPLICA, useLabelledCluster, WHERE } from './labelled-cluster.ts'

const SLOW_ON_REPLICA = `${WHERE}, pair WHERE sleep(if(node = 'replica', n, 0)) = 0 LIMIT 1`
const SLEEPING = "SELECT id AS id FROM information_schema.processlist WHERE state = 'User sleep'"

describeEachFlavor('an interrupted read', flavor => {
  const kit = useLabelledCluster(flavor, ['CREATE TABLE pair (n int PRIMARY KEY)', 'INSERT INTO pair VALUES (100), (101)'])

  test.each([
    ['fails if only the statement was killed', false, 'ER_QUERY_INTERRUPTED'],
    ['moves on if its connection ends, too', true, [{ node: 'primary' }]],
  ])('%s', async (_, endsConnection, expected) => {
    const { cluster } = kit
    const gateway = await tcpProxy(portOf(cluster.url(REPLICA)))
    onTestFinished(() => gateway.close())
    const db = await kit.open({ nodes: [cluster.url('primary'), withPort(cluster.url(REPLICA), gateway.port)] })
    await expect.poll(async () => (await db.eventual.query(WHERE))[0]).toEqual([{ node: 'replica' }])
    let reading: unknown
    gateway.onRequest = (chunk, upstream) => {
      if (upstream === reading && endsConnection) upstream.destroy()
      if (chunk.includes(SLOW_ON_REPLICA)) reading = upstream
    }
    const read = db.eventual.query(SLOW_ON_REPLICA, [], { on: 'replica' }).then(
      ([rows]) => rows,
      error => error.code,
    )
    await expect.poll(() => cluster.query(REPLICA, SLEEPING)).toHaveLength(1)
    await cluster.query(REPLICA, `KILL QUERY ${(await cluster.query(REPLICA, SLEEPING))[0]!.id}`)
    expect(await read).toEqual(expected)
  })

  test('waits for a primary that restarts, with failoverWaitMs', async () => {
    const { cluster } = kit
    const gateway = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => gateway.close())
    const db = await kit.open({ nodes: [withPort(cluster.url('primary'), gateway.port)], failoverWaitMs: 60_000 })
    const locker = await createConnection(cluster.url('primary'))
    onTestFinished(() => locker.end())
    await locker.query('LOCK TABLES pair WRITE')
    const read = db.session().query('SELECT n FROM pair WHERE n = 100')
    const BLOCKED = "SELECT id AS id FROM information_schema.processlist WHERE state LIKE 'Waiting for table%'"
    await expect.poll(() => cluster.query('primary', BLOCKED)).toHaveLength(1)

    // The error of KILL QUERY is the last that Tidemark hears from this server.
    gateway.onRequest = (_, upstream) => upstream.destroy()
    await cluster.query('primary', `KILL QUERY ${(await cluster.query('primary', BLOCKED))[0]!.id}`)
    await Promise.race([read, expect.poll(() => db.stats().failoverWaits?.waiting).toBe(1)])
    gateway.onRequest = undefined
    await locker.query('UNLOCK TABLES')

    expect((await read)[0]).toEqual([{ n: 100 }])
  })
})

describeEachFlavor('without a usable replica', flavor => {
  const kit = useLabelledCluster(flavor, [])

  test("a checked-out connection's read is a fallback, and needs no token", async () => {
    const { cluster } = kit
    const gateway = await tcpProxy(portOf(cluster.url(REPLICA)))
    const db = await kit.open({ nodes: [cluster.url('primary'), withPort(cluster.url(REPLICA), gateway.port)] })
    await gateway.close()
    await expect.poll(() => db.status().filter(node => node.usable)).toHaveLength(1)

    const session = db.session()
    await session.run(async () => {
      const connection = await db.pool.promise().getConnection()
      await connection.query(WHERE)
      connection.release()
    })
    expect(session.lastOutcome).toMatchObject({ reason: 'no-replica', fallback: expect.any(String) })
    expect(session.changed).toBe(false)
  })
})
