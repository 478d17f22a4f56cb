/** A standby's answer is still on its way while the standby is promoted. It must not depose the new primary. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { afterEach, beforeEach, expect, onTestFinished, test } from 'vitest'
import { SILENT_AFTER } from '../../../src/core/failover/choose-primary.ts'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, portOf, until, withPort } from '../../support/database.ts'
import { pgBouncerMissing, startPgBouncer } from '../../support/pgbouncer.ts'
import { type TcpProxy, tcpProxy } from '../../support/tcp-proxy.ts'

const ROLE = 'pg_is_in_recovery'
const READ = 'SELECT 1 AS one'

let cluster: Cluster
let toPrimary: TcpProxy
let toStandby: TcpProxy
let db: Tidemark

beforeEach(async () => {
  cluster = await startCluster({ replicas: 1 })
})

afterEach(async () => {
  await db?.close()
  await Promise.all([toPrimary?.close(), toStandby?.close(), cluster?.close()])
})

async function openAndKillPrimary(standby: string, pollTimeoutMs: number): Promise<void> {
  const primary = cluster.url('primary')
  toPrimary = await tcpProxy(portOf(primary), () => portOf(primary))
  toStandby = await tcpProxy(portOf(standby))
  const nodes = [
    { name: 'primary', url: withPort(primary, toPrimary.port) },
    { name: 'replica-1', url: withPort(standby, toStandby.port) },
  ]
  db = await openWaiting(cluster, { nodes, pollTimeoutMs, idleAfterMs: 60_000, pool: { connectionTimeoutMillis: 30_000 } })
  await cluster.kill('primary')
  const { connections } = toPrimary
  await until(() => toPrimary.connections > connections + SILENT_AFTER, 'the primary counts as silent')
}

/** Holds back the next request with this text (`cork`), or its answer (`pause`). Resolves to the socket. */
function holdNext(text: string, hold: 'cork' | 'pause'): Promise<Socket> {
  return new Promise(resolve => {
    toStandby.onRequest = (chunk, upstream) => {
      if (!chunk.includes(text)) return
      toStandby.onRequest = undefined
      upstream[hold]()
      resolve(upstream)
    }
  })
}

/** Promotes the standby when it has answered on `held`. Then writes through another router, and returns the token. */
async function promoteAndWrite(held: Socket): Promise<string | undefined> {
  await until(() => held.readableLength > 0, 'the standby has answered')
  await cluster.promote('replica-1')
  await using elsewhere = await openWaiting(cluster)
  const writer = elsewhere.session()
  await writer.query('CREATE TABLE notes AS SELECT 1 AS id')
  return writer.token()
}

const promoted = () => db.status()[1]!
const knowsPromotion = () => until(() => promoted().role === 'primary' && promoted().usable, 'there is a primary')

async function expectNoLoss(token: string | undefined): Promise<void> {
  await knowsPromotion()
  const reader = db.session(token)
  expect((await reader.query('SELECT id FROM notes')).rows).toEqual([{ id: 1 }])
  expect({ timeline: promoted().timeline, lost: reader.lastOutcome?.possiblyLost }).toEqual({ timeline: 2, lost: false })
}

test('a late answer to the check of a new connection', async () => {
  await openAndKillPrimary(cluster.url('replica-1'), 30_000)
  // The monitor asks first, but its query arrives after the promotion. A new connection asks later, and is answered before it.
  const monitor = await holdNext(ROLE, 'cork')
  const holding = holdNext(ROLE, 'pause')
  const reading = db.eventual.query(READ)
  const check = await holding
  const token = await promoteAndWrite(check)

  // The late answer arrives directly after the news of the promotion.
  const release = () => check.resume()
  subscribe('tidemark:primary', release)
  onTestFinished(() => void unsubscribe('tidemark:primary', release))
  monitor.uncork()
  await reading
  await expectNoLoss(token)
})

test('a late answer to a read through a pooler, while the monitor gets none', async ({ skip }) => {
  skip(pgBouncerMissing !== undefined, pgBouncerMissing)
  const pooler = await startPgBouncer(cluster.url('replica-1'))
  onTestFinished(() => pooler.close())
  await openAndKillPrimary(pooler.url, 3_000)
  await db.eventual.query(READ)
  const holding = holdNext(READ, 'pause')
  const reading = db.eventual.query(READ)
  const read = await holding
  const token = await promoteAndWrite(read)
  await knowsPromotion()

  const monitor = await holdNext(ROLE, 'cork')
  read.resume()
  await reading
  await until(() => monitor.destroyed, 'the monitor has given up')
  await expectNoLoss(token)
})
