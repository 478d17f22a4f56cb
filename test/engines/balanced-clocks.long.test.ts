/** One of two replicas behind a balanced address has a skewed clock. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres } from '../../src/engines/postgres/index.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { Balancer } from '../../src/verify/targets/balancer.ts'
import { RawClient } from '../proxy/raw-client.ts'
import { portOf, SECRET, withPort } from '../support/database.ts'
import { type FakeClock, faketimeMissing, restartWithClock } from '../support/fake-clock.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'

const [SKEWED, RIGHT] = ['replica-1', 'replica-2']
const READERS = 4

/** Resolves to the time of the server that has answered, in seconds, or to 0 if that was the primary. */
type Read = () => Promise<unknown>

function withSkew(seconds: number, start: () => Promise<Cluster>) {
  let cluster: Cluster
  let clock: FakeClock
  beforeAll(async () => {
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE notes (id int)')
    await cluster.query('primary', 'INSERT INTO notes VALUES (1)')
    clock = await restartWithClock(cluster, SKEWED, seconds)
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(async () => {
    await cluster?.close()
    clock?.[Symbol.dispose]()
  })

  /** The first connection, which is the monitor's, reaches the skewed clock. */
  return async () => {
    const balancer = await Balancer.listen([SKEWED, RIGHT].map(node => portOf(cluster.url(node))))
    onTestFinished(() => balancer.close())
    const lines: string[] = []
    const nodes = [cluster.url('primary'), { url: withPort(cluster.url(RIGHT), balancer.port), balanced: true }] as const
    return { nodes, lines, options: { pollTimeoutMs: PATIENCE_MS, logger: { warn: (line: string) => lines.push(line) } } }
  }
}

async function expectOffload(reads: readonly Read[], lines: readonly string[]): Promise<void> {
  const isOffloaded = async () => {
    const times = (await Promise.all(reads.map(read => read()))).map(Number)
    expect(times.filter(time => time !== 0 && Math.abs(time - Date.now() / 1_000) > 300)).toEqual([])
    return !times.includes(0)
  }

  await until(async () => (await isOffloaded()) && lines.some(line => line.includes('the clock of')), 'the other replica serves')
  for (let round = 0; round < 20; round++) await until(isOffloaded, 'it goes on serving')
  expect(lines.filter(line => line.includes('the clock of'))).toEqual([expect.stringContaining('a server behind')])
}

describe.skipIf(faketimeMissing)('a skewed clock behind a balanced address costs only its own replica', () => {
  describe('on PostgreSQL', () => {
    const READ = 'SELECT extract(epoch FROM statement_timestamp()) * (inet_server_port() <> $port)::int AS time FROM notes'
    const readFor = (primary: string) => READ.replace('$port', String(portOf(primary)))
    const prepare = withSkew(-600, () => startCluster({ replicas: 2, password: 'pw' }))

    test.each(['alone', 'in a transaction'])('for a read %s', async way => {
      const { nodes, lines, options } = await prepare()
      // Only a transaction without a fence uses a balanced address.
      const mode = way === 'alone' ? {} : ({ guarantee: 'read-your-writes', secret: SECRET } as const)
      await using db = await onPostgres({ primary: nodes[0], replicas: [nodes[1]], ...options, ...mode })
      const alone = async () => (await db.pool.query(readFor(nodes[0]))).rows[0].time
      const inTransaction = async () => {
        const client = await db.pool.connect()
        await client.query('BEGIN READ ONLY')
        const { rows } = await client.query(readFor(nodes[0]))
        await client.query('COMMIT')
        client.release()
        return rows[0].time
      }

      await expectOffload(Array(READERS).fill(way === 'alone' ? alone : () => db.session().run(inTransaction)), lines)
    })

    test('through the proxy', async () => {
      const { nodes, lines, options } = await prepare()
      const proxy = await openProxy({ nodes: [nodes[0]], balanced: [nodes[1].url], port: 0, ...options })
      onTestFinished(() => proxy.close())
      const clients = await Promise.all(Array.from({ length: READERS }, () => RawClient.open(proxy.url)))

      await expectOffload(
        clients.map(client => () => client.value(readFor(nodes[0]))),
        lines,
      )
    })
  })

  describeFlavor('mariadb', 'with GTIDs', flavor => {
    const prepare = withSkew(600, () => startMysqlCluster({ flavor, replicas: 2 }))

    test('for a read alone', async () => {
      const { nodes, lines, options } = await prepare()
      await using db = await onMysql({ primary: nodes[0], replicas: [nodes[1]], ...options })
      const read = async () => {
        const session = db.session()
        const [rows] = await session.query('SELECT UNIX_TIMESTAMP() AS time')
        return session.lastOutcome?.reason === undefined ? rows[0].time : 0
      }

      await expectOffload(Array(READERS).fill(read), lines)
    })
  })
})
