/** After a major upgrade, the same addresses lead to a new system. */

import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { changed, clientOf, proxyOf } from '../../proxy/fixtures.ts'
import { portOf, SECRET, until, withPort } from '../../support/database.ts'
import { tcpProxy } from '../../support/tcp-proxy.ts'

const SAVE = 'INSERT INTO notes VALUES ($1)'
const FIND = 'SELECT body FROM notes WHERE body = $1'

let blue: Cluster
let green: Cluster

beforeAll(async () => {
  blue = await startCluster({ replicas: 1 })
  green = await startCluster({ replicas: 1 })
  for (const system of [blue, green]) {
    await system.query('primary', "CREATE TABLE notes (body text); CREATE ROLE app SUPERUSER LOGIN PASSWORD 'app'")
    await system.caughtUp()
  }
})
afterAll(() => Promise.all([blue?.close(), green?.close()]))

async function addressOf(name: string) {
  const address = await tcpProxy(portOf(blue.url(name)))
  onTestFinished(() => address.close())
  const url = changed(withPort(blue.url(name), address.port), { username: 'app', password: 'app' })
  const move = () => Object.assign(address, { target: portOf(green.url(name)) })
  return { url, move }
}

async function installation() {
  const [writer, reader] = [await addressOf('primary'), await addressOf('replica-1')]
  const log: string[] = []
  const logger = { warn: (line: string) => log.push(line) }
  const hasSwitched = () => log.some(line => line.includes('leads to a new system'))
  return { writer, reader, log, hasSwitched, config: { primary: writer.url, replicas: [reader.url], logger } }
}

test('the library follows when every address has moved, also one whose old connections stay open', async () => {
  const { writer, reader, hasSwitched, config } = await installation()
  const db = await tidemark({
    guarantee: 'read-your-writes',
    ...config,
    secret: SECRET,
    pollTimeoutMs: 10_000,
    idleAfterMs: 60_000,
  })
  onTestFinished(() => db.close())
  const author = db.session()
  await author.query(SAVE, ['blue'])

  writer.move().cut()
  await until(() => /another system/.test(db.status()[0]!.problem ?? ''), 'the primary is refused')
  await expect(db.session().query(SAVE, ['too early'])).rejects.toMatchObject({ code: 'TIDEMARK_NO_PRIMARY' })

  reader.move()
  await until(hasSwitched, 'the switch is logged')
  await db.session().query(SAVE, ['green'])
  expect(await green.query('primary', FIND, ['green'])).toHaveLength(1)
  // Another session has written it, so a replica without it could serve the author.
  await green.caughtUp()
  // There is no proof that the new system has the writes of the old one.
  const read = async () => {
    expect((await author.query(FIND, ['green'])).rows).toHaveLength(1)
    return author.lastOutcome!
  }
  expect([(await read()).possiblyLost, (await read()).possiblyLost]).toEqual([true, false])
  await until(async () => (await read()).rung === 'replica', 'the new replica serves')
})

test('a write that finds the new system before the monitor does not fail', async () => {
  const { writer, reader, config } = await installation()
  const db = await tidemark({
    guarantee: 'read-your-writes',
    ...config,
    secret: SECRET,
    pollIntervalMs: 60_000,
    pollTimeoutMs: 10_000,
    pool: { maxUses: 1 },
  })
  onTestFinished(() => db.close())
  for (const address of [writer, reader]) address.move()
  await db.session().query(SAVE, ['first'])
  expect(await green.query('primary', FIND, ['first'])).toHaveLength(1)
})

test.each(['latest', 'commit-wait'] as const)("with %s, the proxy's next client uses the new system", async guarantee => {
  const { writer, reader } = await installation()
  const proxy = await proxyOf({ nodes: [writer.url, reader.url], guarantee })
  const before = await clientOf(proxy.url)
  await before.query(SAVE, ['blue'])
  await before.end()

  for (const address of [writer, reader]) address.move().cut()
  const client = await clientOf(proxy.url)
  await client.query(SAVE, [guarantee])
  expect((await client.query(FIND, [guarantee])).rows).toHaveLength(1)
  expect(await green.query('primary', FIND, [guarantee])).toHaveLength(1)
})

// The last test: it promotes the replica.
test('an empty primary gets no more writes once the real replica is back', async () => {
  const { writer, log, hasSwitched, config } = await installation()
  const db = await tidemark({
    guarantee: 'read-your-writes',
    ...config,
    secret: SECRET,
    pollTimeoutMs: 10_000,
    idleAfterMs: 60_000,
  })
  onTestFinished(() => db.close())
  await blue.stop('replica-1')
  writer.move().cut()
  await until(hasSwitched, 'the switch is logged')
  const client = await db.background.pool.connect()
  onTestFinished(() => client.release())
  await client.on('error', () => {}).query('BEGIN')
  await client.query(SAVE, ['repaired'])

  await blue.start('replica-1')
  await until(() => /the former system .* is back/.test(log.join()), 'the switch is taken back')
  await expect(client.query('COMMIT')).rejects.toThrow()
  await expect(db.session().query(SAVE, ['repaired'])).rejects.toMatchObject({ code: 'TIDEMARK_NO_PRIMARY' })

  await blue.promote('replica-1')
  await until(() => /is the primary now/.test(log.join()), 'the promoted replica takes over')
  await db.session().query(SAVE, ['repaired'])
  expect(await blue.query('replica-1', FIND, ['repaired'])).toHaveLength(1)
  expect(await green.query('primary', FIND, ['repaired'])).toEqual([])
})
