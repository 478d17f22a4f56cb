/** When a short program ends. Tidemark's background work keeps it alive only while the program waits for that work. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import pg from 'pg'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { Link } from '../../src/testing/network/link.ts'
import { DIST } from '../support/build-once.ts'
import { portOf, SECRET, withPort } from '../support/database.ts'

let cluster: Cluster
beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
})
afterAll(() => cluster?.close())

async function outputOf(replicas: readonly string[], code: string): Promise<string> {
  const config = {
    guarantee: 'read-your-writes',
    primary: cluster.url('primary'),
    replicas,
    secret: SECRET,
    pool: { allowExitOnIdle: true },
  }
  const program = `import { subscribe } from 'node:diagnostics_channel'
    import { Tidemark, tidemark } from '${DIST}/engines/postgres/index.js'
    subscribe('tidemark:warning', ({ message }) => message.includes('catalog') && console.log(message))
    const config = ${JSON.stringify(config)}
    ${code}
    console.log('done')`
  return (await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])).stdout
}

test('a program ends although Tidemark still waits for the catalog', async () => {
  const locking = new pg.Client(cluster.url('primary'))
  await locking.connect()
  onTestFinished(() => locking.end())
  await locking.query('begin; lock table pg_catalog.pg_policy in access exclusive mode')
  // A program that waited would reach the time limit, and warn.
  expect(await outputOf([], "await Tidemark.open(config).pool.query('select 1')")).toBe('done\n')
})

test.each(['tidemark(config)', 'Tidemark.open(config).ready', "Tidemark.open(config).session().query('select 1')"])(
  'a program does not end while it waits for %s',
  async work => {
    expect(await outputOf([cluster.url('replica-1')], `await ${work}`)).toBe('done\n')
  },
)

test('a program does not end while it waits for close(), although the connection to a directUrl ends last', async () => {
  const url = cluster.url('primary')
  const link = await Link.open(() => portOf(url))
  onTestFinished(() => link.close())
  link.delay(50)
  const primary = { url, directUrl: withPort(url, link.port) }
  const code = `const db = await tidemark({ ...config, guarantee: 'commit-wait', primary: ${JSON.stringify(primary)} })
    await db.pool.query('create table if not exists tides (height int)')
    await db.close()`
  expect(await outputOf([cluster.url('replica-1')], code)).toBe('done\n')
})
