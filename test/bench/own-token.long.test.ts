/** What the manual says about a hand-written token, with Tidemark in the same application as the control. */
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import express, { type RequestHandler } from 'express'
import knex, { type Knex } from 'knex'
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest'
import { OwnToken } from '../../bench/unleash/cost/own-token.ts'
import { HttpClient } from '../../bench/unleash/http-client.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { readYourWrites } from '../../src/http/express.ts'
import { attach } from '../../src/orm/knex/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { portOf, SECRET, until, withPort } from '../support/database.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { onReplica, whilePaused } from '../support/replicas.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'

const READER = 'replica-1'
const SUCCESSOR = 'replica-2'
const QUIET = { warn() {}, error() {} }

let cluster: Cluster
/** The primary's address, which a failover moves. */
let address: TcpProxy

beforeEach(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE notes (id int)')
  await cluster.caughtUp()
  address = await tcpProxy(portOf(cluster.url('primary')))
})
afterEach(async () => {
  await address?.close()
  await cluster?.close()
})

interface Routing {
  readonly middleware: RequestHandler
  /** Resolves when the application knows the replica's position, and reads from it. */
  ready(): Promise<unknown>
}

type Route = (writer: Knex, reader: Knex) => Promise<Routing>

const withOwnToken: Route = async (writer, reader) => {
  const token = new OwnToken({ writer, reader, replicaUrl: cluster.url(READER), secret: SECRET })
  token.startPolling()
  onTestFinished(() => token.close())
  return { middleware: token.middleware, ready: () => token.poll() }
}

const withTidemark: Route = async (writer, reader) => {
  const db = await attach<Tidemark>(writer, {
    guarantee: 'read-your-writes',
    readers: [reader],
    secret: SECRET,
    pollTimeoutMs: PATIENCE_MS,
    logger: QUIET,
  })
  return { middleware: readYourWrites(db), ready: () => onReplica(() => db.session().run(() => reader('notes').then())) }
}

async function startSite(route: Route) {
  const open = (connection: string) => knex({ client: 'pg', connection, log: QUIET })
  const [writer, reader] = [open(withPort(cluster.url('primary'), address.port)), open(cluster.url(READER))]
  const { middleware, ready } = await route(writer, reader)
  onTestFinished(() => reader.destroy().then(() => writer.destroy()))

  const app = express().use(middleware)
  app.post('/:id', async (req, res) => void res.json(await writer('notes').insert({ id: req.params.id }, 'id')))
  app.get('/:id', async (req, res) => void res.json((await reader('notes').where({ id: req.params.id })).length > 0))
  const server = app.listen(0, '127.0.0.1')
  await once(server, 'listening')
  onTestFinished(() => void server.close().closeAllConnections())

  const newUser = () => {
    const browser = new HttpClient((server.address() as AddressInfo).port)
    return {
      save: (id: number) => browser.send({ method: 'POST', path: `/${id}` }),
      look: (id: number) =>
        browser.send({ path: `/${id}` }).then(
          reply => (reply.json() ? 'found' : 'missing'),
          () => 'error',
        ),
    }
  }
  return { ready, newUser }
}

describe.each([
  ['a hand-written token', withOwnToken, { onDeadReplica: 'error', afterFailover: 'missing' }],
  ['Tidemark', withTidemark, { onDeadReplica: 'found', afterFailover: 'found' }],
] as const)('with %s', (_, route, expected) => {
  test('while the replica lags, only the author sees a write', async () => {
    const { ready, newUser } = await startSite(route)
    const [author, other] = [newUser(), newUser()]
    await ready()

    await whilePaused(cluster, async () => {
      await author.save(1)
      expect(await author.look(1)).toBe('found')
      await expect.poll(() => other.look(1)).toBe('missing')
    })
  })

  test(`on a dead replica, a visitor's read gives: ${expected.onDeadReplica}`, async () => {
    const { ready, newUser } = await startSite(route)
    await newUser().save(1)
    await cluster.caughtUp()
    await ready()
    expect(await newUser().look(1)).toBe('found')

    await cluster.kill(READER)
    expect(await newUser().look(1)).toBe(expected.onDeadReplica)
  })

  test(`after a failover to a server that was behind the replica, an author's new write is ${expected.afterFailover}`, async () => {
    const { ready, newUser } = await startSite(route)

    // The replica stays on the old timeline, where its LSN is higher than any that the new primary will reach here.
    await cluster.stop(SUCCESSOR)
    await cluster.query('primary', "SELECT pg_logical_emit_message(true, 'filler', repeat('x', 8000000))")
    await cluster.caughtUp(READER)
    await ready()

    await cluster.kill('primary')
    await cluster.start(SUCCESSOR)
    await cluster.promote(SUCCESSOR, { repoint: false })
    address.target = portOf(cluster.url(SUCCESSOR))
    await until(
      () =>
        newUser()
          .save(1)
          .then(Boolean, () => false),
      'the application writes again',
    )

    const author = newUser()
    await author.save(2)
    expect(await cluster.query(SUCCESSOR, 'SELECT FROM notes WHERE id = 2')).toHaveLength(1)
    expect(await author.look(2)).toBe(expected.afterFailover)
  })
})
