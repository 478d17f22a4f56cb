import { expect, onTestFinished, test } from 'vitest'
import { portOf } from '../support/database.ts'
import { partsOf } from '../support/inside.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { APPLICATIONS } from './table/applications.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, newId, REPLICA } from './table/index.ts'

const PATIENT = { timeout: 90_000 }
const except = { PgBouncer: 'the writer’s address is a TCP proxy here' }

describeRule('after a promotion, writes return to the declared primary’s address', { except }, servers => {
  test('when it leads to the promoted server, and a transaction in flight commits', async () => {
    const { cluster, engine } = servers
    const driver = DRIVERS[engine]
    const writer = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => writer.close())

    const url = Object.assign(new URL(cluster.url('primary')), { port: writer.port }).href
    const addresses = {
      nodes: undefined,
      primary: { name: 'writer', url },
      replicas: [{ name: 'reader', url: cluster.url(REPLICA) }],
    }
    const options = {
      guarantee: 'read-your-writes',
      ...addresses,
      secret: 'a secret of enough bytes',
      idleAfterMs: 300_000,
      pollTimeoutMs: 20_000,
      logger: { warn() {} },
    }
    const { db, close } = await APPLICATIONS.library({ servers, options, login: undefined, ormOptions: {} })
    onTestFinished(async () => void (await close()))
    const addressInUse = () => partsOf(db).core.cluster.primary?.id

    await cluster.stop('primary')
    await cluster.promote(REPLICA)
    await expect.poll(addressInUse, PATIENT).toBe('reader')

    const session = db.session()
    const client = await driver.checkOut(session.pool)
    try {
      await client.query('BEGIN')
      await client.query(`INSERT INTO notes VALUES (${newId()})`)
      writer.target = portOf(cluster.url(REPLICA))
      await expect.poll(addressInUse, PATIENT).toBe('writer')

      await client.query('COMMIT')
      expect(await client.query('SELECT id FROM notes')).toHaveLength(1)
      expect(session.lastOutcome).toMatchObject({ guarantee: 'read-your-writes', possiblyLost: false })
    } finally {
      client.release()
    }

    await driver.query(session.pool, `INSERT INTO notes VALUES (${newId()})`)
    expect(await driver.query(session.pool, 'SELECT id FROM notes')).toHaveLength(2)
    expect(session.lastOutcome).toMatchObject({ node: 'writer', guarantee: 'read-your-writes', possiblyLost: false })
  })
})
