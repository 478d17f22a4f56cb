/** Two connections ask a server for its role while it is promoted. Their answers may arrive in any order. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { expect, onTestFinished, test } from 'vitest'
import { startCluster } from '../../../src/testing/index.js'
import { openDatabase, portOf, until, withPort } from '../../support/database.js'
import { type TcpProxy, tcpProxy } from '../../support/tcp-proxy.js'

/** Holds back the next question for the server's role (`cork`), or its answer (`pause`). Resolves to the socket. */
function holdNext(proxy: TcpProxy, hold: 'cork' | 'pause'): Promise<Socket> {
  return new Promise(resolve => {
    proxy.onRequest = (chunk, upstream) => {
      if (!chunk.includes('pg_is_in_recovery')) return
      proxy.onRequest = undefined
      upstream[hold]()
      resolve(upstream)
    }
  })
}

test('a late answer from before the promotion does not depose the new primary', async () => {
  const cluster = await startCluster({ replicas: 1 })
  onTestFinished(() => cluster.close())
  const proxy = await tcpProxy(portOf(cluster.url('replica-1')))
  onTestFinished(() => proxy.close())
  const nodes = [
    { name: 'primary', url: cluster.url('primary') },
    { name: 'replica-1', url: withPort(cluster.url('replica-1'), proxy.port) },
  ]
  const db = await openDatabase(cluster, { nodes, pollTimeoutMs: 30_000, pool: { connectionTimeoutMillis: 30_000 } })
  onTestFinished(() => db.close())
  const promoted = () => db.status()[1]!
  await cluster.kill('primary')
  await until(() => !db.status()[0]!.usable, 'the death of the primary is known')

  // The monitor asks first, but its question arrives after the promotion. A new connection asks later, and is answered before it.
  const monitor = await holdNext(proxy, 'cork')
  const checking = holdNext(proxy, 'pause')
  const reading = db.eventual.query('SELECT 1 AS one')
  const check = await checking
  await until(() => check.readableLength > 0, 'the standby has answered')
  await cluster.promote('replica-1')
  const elsewhere = await openDatabase(cluster)
  onTestFinished(() => elsewhere.close())
  const writer = elsewhere.session()
  await writer.query('CREATE TABLE notes AS SELECT 1 AS id')

  // The late answer arrives directly after the news of the promotion.
  const release = () => check.resume()
  subscribe('tidemark:primary', release)
  onTestFinished(() => void unsubscribe('tidemark:primary', release))
  monitor.uncork()
  expect((await reading).rows).toEqual([{ one: 1 }])
  await until(() => promoted().role === 'primary' && promoted().usable, 'there is a primary')
  const reader = db.session(writer.token())
  expect((await reader.query('SELECT id FROM notes')).rows).toEqual([{ id: 1 }])
  expect({ timeline: promoted().timeline, lost: reader.lastOutcome?.possiblyLost }).toEqual({ timeline: 2, lost: false })
})
