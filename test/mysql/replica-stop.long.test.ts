/** A replica that shuts down may interrupt a read with the error of KILL QUERY. */
import { expect, onTestFinished, test } from 'vitest'
import { portOf, withPort } from '../support/database.js'
import { describeEachFlavor } from '../support/mysql-flavors.js'
import { tcpProxy } from '../support/tcp-proxy.js'
import { REPLICA, useLabelledCluster, WHERE } from './labelled-cluster.js'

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
