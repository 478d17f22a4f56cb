/** The replica was promoted, and the address in `primary` has followed it through a gateway, which then goes silent. */

import { fork } from 'node:child_process'
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { tidemark as mysql } from '../../src/engines/mysql/index.ts'
import { tidemark as postgres } from '../../src/engines/postgres/index.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { portOf, SECRET, until, withPort } from '../support/database.ts'
import { partsOf } from '../support/inside.ts'
import { describeFlavor } from '../support/mysql-flavors.ts'
import { pgBouncerMissing, startPgBouncer } from '../support/pgbouncer.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'

const BACKLOG = 64

async function startGateway(url: string) {
  const child = fork(join(import.meta.dirname, 'gateway.mjs'), [String(portOf(url)), String(BACKLOG)], { execArgv: [] })
  onTestFinished(() => void child.kill('SIGKILL'))
  const [port] = await once(child, 'message')

  return {
    url: withPort(url, port),
    follow: (next: string) => child.send(portOf(next)),
    /** The kernel still completes handshakes. */
    freeze: () => child.kill('SIGSTOP'),
    /** Once the queue of a frozen listener is full, the kernel drops the packets of new connections. */
    fillQueue() {
      for (let i = 0; i < 2 * BACKLOG; i++) {
        const socket = connect(port, '127.0.0.1').on('error', () => {})
        onTestFinished(() => void socket.destroy())
      }
    },
  }
}

async function openBehindGateway(cluster: Cluster, open: typeof postgres | typeof mysql) {
  const gateway = await startGateway(cluster.url('primary'))
  // On MySQL, a login that times out could count as a refusal.
  const options = {
    guarantee: 'read-your-writes',
    secret: SECRET,
    connectTimeoutMs: 600_000,
    idleAfterMs: 600_000,
    logger: { warn() {} },
  }
  const db = await open({ ...options, primary: gateway.url, replicas: [cluster.url('replica-1')] })
  onTestFinished(() => db.close())

  const { cluster: known } = partsOf(db).core
  const [declared, other] = [known.nodes[0]!, known.nodes[1]!]
  await until(() => declared.usable && other.usable, 'both servers answer')

  async function missedPollsAfter(fault: () => void): Promise<number> {
    gateway.follow(cluster.url('replica-1'))
    await until(() => known.primary === declared && declared.usable && other.twinOf === declared, 'the gateway has followed')

    const left = new Promise<number>(resolve =>
      known.onChange(() => known.primary === other && resolve(declared.health.unanswered)),
    )
    gateway.freeze()
    fault()
    const missedPolls = await left

    await db.session().query('INSERT INTO notes VALUES (1)')
    return missedPolls
  }
  return { gateway, missedPollsAfter }
}

function testWith(engine: string, start: () => Promise<Cluster>, open: typeof postgres | typeof mysql) {
  test(`${engine}: an address that drops all packets is left after fewer polls than one that may be slow`, async () => {
    const cluster = await start()
    onTestFinished(() => cluster.close())
    await cluster.query('primary', 'CREATE TABLE notes (id int)')
    await cluster.caughtUp()
    const [gone, frozen] = await Promise.all([openBehindGateway(cluster, open), openBehindGateway(cluster, open)])
    await cluster.stop('primary')
    await cluster.promote('replica-1')

    const missedPolls = await Promise.all([gone.missedPollsAfter(gone.gateway.fillQueue), frozen.missedPollsAfter(() => {})])

    expect(missedPolls[0]).toBeLessThan(8)
    expect(missedPolls[1]).toBeGreaterThanOrEqual(8)
  })
}

testWith('PostgreSQL', () => startCluster({ replicas: 1 }), postgres)
describeFlavor('mysql', 'a silent gateway', () => {
  testWith('MySQL', () => startMysqlCluster({ flavor: 'mysql', replicas: 1 }), mysql)
})

/** PgBouncer answers logins itself, even when its server is silent. */
async function openBehindPooler(cluster: Cluster, replicaUrl: string) {
  const link = await tcpProxy(portOf(cluster.url('primary')))
  onTestFinished(() => link.close())
  const settings = { server_connect_timeout: 600, query_wait_timeout: 600 }
  const pooler = await startPgBouncer(withPort(cluster.url('primary'), link.port), { settings })
  onTestFinished(() => pooler.close())
  const options = {
    guarantee: 'read-your-writes',
    secret: SECRET,
    connectTimeoutMs: 600_000,
    idleAfterMs: 600_000,
    logger: { warn() {} },
  }
  const db = await postgres({ ...options, primary: pooler.url, replicas: [replicaUrl] })
  onTestFinished(() => pooler.close().then(() => db.close()))

  const { cluster: known } = partsOf(db).core
  const [declared, other] = [known.nodes[0]!, known.nodes[1]!]
  await until(() => declared.usable && other.usable, 'both servers answer')

  async function addressAfterSilence() {
    link.target = portOf(cluster.url('replica-1'))
    await until(() => known.primary === declared && declared.usable && other.twinOf === declared, 'the pooler has followed')

    link.deaf = true
    await until(
      () => known.primary === other || (declared.health.unanswered > 9 && declared.health.isOnlySlow),
      'the polls have decided',
    )
    return known.primary === other ? 'replica' : 'pooler'
  }
  return { db, addressAfterSilence }
}

test.skipIf(pgBouncerMissing)('a pooler that answers only logins is left, unless writes could lose their rights', async () => {
  const cluster = await startCluster({ replicas: 1 })
  onTestFinished(() => cluster.close())
  await cluster.query('primary', "CREATE TABLE notes (id int); CREATE USER reader PASSWORD 'reader' IN ROLE pg_monitor")
  await cluster.caughtUp()
  const asReader = Object.assign(new URL(cluster.url('replica-1')), { username: 'reader', password: 'reader' }).href
  const asReadOnly = `${cluster.url('replica-1')}?options=${encodeURIComponent('-c default_transaction_read_only=on')}`
  const sameUser = await openBehindPooler(cluster, cluster.url('replica-1'))
  const otherUser = await openBehindPooler(cluster, asReader)
  const readOnly = await openBehindPooler(cluster, asReadOnly)
  await cluster.stop('primary')
  await cluster.promote('replica-1')

  const addresses = await Promise.all([sameUser, otherUser, readOnly].map(each => each.addressAfterSilence()))
  expect(addresses).toEqual(['replica', 'pooler', 'pooler'])
  await sameUser.db.session().query('INSERT INTO notes VALUES (1)')
})
