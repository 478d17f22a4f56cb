/** The entries of commit wait on real servers. `test/core/in-sync.test.ts` has the races and the times. */
import { createConnection } from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { listen } from '../../src/core/events/events.ts'
import type { DatabaseConfig } from '../../src/database/database-config.ts'
import { tidemark as mysql } from '../../src/engines/mysql/index.ts'
import { shownEntries, showText, takeSlot } from '../../src/engines/mysql/server/entries.ts'
import { tidemark as postgres } from '../../src/engines/postgres/index.ts'
import { entriesIn, SHOW_ENTRY, SHOWN_ENTRIES } from '../../src/engines/postgres/server/entries.ts'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { until } from '../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'

const REPLICA = 'replica-1'
const ENTRY = 'tidemark cw 10000 ungW/a-_0'
let ids = 0

type Config = Pick<DatabaseConfig, 'name' | 'logger' | 'useReplicas' | 'commitWaitMs'> & {
  nodes: string[]
  guarantee: 'latest' | 'commit-wait'
}
/** Resolves to a function that runs a statement, and counts its rows. */
type Open = (config: Config) => Promise<(text: string) => Promise<number>>

function useCluster(start: () => Promise<Cluster>): () => Cluster {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await start()
    await cluster.query('primary', 'CREATE TABLE items (id int PRIMARY KEY)')
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())
  return () => cluster
}

function testInSync(cluster: () => Cluster, open: Open): void {
  async function start(config: Partial<Config> = {}) {
    const name = `in sync ${++ids}`
    const last = { log: '', reason: undefined as string | undefined, reached: false, skipped: 0 }
    const note = (line: string) => {
      last.log += `${line}\n`
    }
    const stop = listen(name, {
      'tidemark:read': ({ reason }) => void Object.assign(last, { reason }),
      'tidemark:acknowledged': ({ reached, skipped }) => void Object.assign(last, { reached, skipped: skipped!.length }),
    })
    onTestFinished(stop)
    const own = { name, nodes: [...cluster().urls], logger: { warn: note, info: note }, pollTimeoutMs: 20_000 }
    return { last, run: await open({ ...own, guarantee: 'commit-wait', ...config }) }
  }
  type Process = Awaited<ReturnType<typeof start>>

  const workUntil = (writer: Process, reader: Process, what: string, condition: () => boolean) =>
    until(
      async () => {
        await writer.run(`INSERT INTO items VALUES (${++ids})`)
        expect(await reader.run(`SELECT id FROM items WHERE id = ${ids}`)).toBe(1)
        return condition()
      },
      what,
      50_000,
    )

  test('writes stop waiting for a replica that does not replay, and it returns by itself', async () => {
    // To return, the replica must meet the bound for seconds on end, also on a busy machine.
    const [writer, reader] = [await start({ commitWaitMs: 1_000 }), await start({ commitWaitMs: 1_000 })]
    await cluster().pause(REPLICA)
    await workUntil(writer, reader, 'a write skips the replica', () => writer.last.skipped === 1)
    expect(writer.last.log).toMatch(/is out of sync, because it lags/)
    await cluster().resume(REPLICA)
    const isBack = () => writer.last.reached && writer.last.skipped === 0 && reader.last.reason === undefined
    await workUntil(writer, reader, 'the replica is back', isBack)
  })

  test('a process that lists only the primary pays the bound, and says why', async () => {
    const web = await start()
    // The job takes over only a replica that is in sync already.
    await until(() => web.run('SELECT id FROM items').then(() => web.last.reason === undefined), 'the replica serves', 50_000)
    const job = await start({ nodes: [cluster().url('primary')] })
    const pays = () => /does not list or cannot reach/.test(job.last.log) && !job.last.reached
    await workUntil(job, web, 'the job pays, and the replica serves', () => pays() && web.last.reason === undefined)
  })

  test('a new process holds its first write for the bound, even if it knows of no replica and no reader', async () => {
    // The write must come within the bound of the start, also on a busy machine.
    await until(async () => {
      const job = await start({ nodes: [cluster().url('primary')], commitWaitMs: 1_000 })
      await job.run(`INSERT INTO items VALUES (${++ids})`)
      return job.last.reached
    }, 'a write reports its wait')
  })

  test('switched off, the primary serves, and no write waits', async () => {
    const off = await start({ useReplicas: false })
    await workUntil(off, off, 'the dry run', () => {
      expect(off.last.reason).toBeDefined()
      return off.last.reason === 'replicas-off'
    })
    await cluster().pause(REPLICA)
    onTestFinished(() => cluster().resume(REPLICA))
    await workUntil(off, off, 'a write does not wait for the paused replica', () => off.last.reached)
    // Only a replica that is out of sync counts as skipped.
    expect(off.last.skipped).toBe(0)
  })

  test('a process that writes without waiting says so', async () => {
    const [web, worker] = [await start(), await start({ guarantee: 'latest' })]
    await worker.run(`INSERT INTO items VALUES (${++ids})`)
    await expect.poll(() => worker.last.log).toMatch(/writes without commit wait.*commitWaitMs: 100/)
    expect(web.last.log).not.toMatch(/without commit wait/)
  })
}

describe('PostgreSQL', () => {
  const cluster = useCluster(() => startCluster({ replicas: 1 }))

  describe('the pool', () =>
    testInSync(cluster, async config => {
      const db = await postgres({ ...config, pool: { maxUses: 20 } })
      onTestFinished(() => db.close())
      return async text => (await db.session().run(() => db.pool.query(text))).rows.length
    }))

  describe('the proxy', () =>
    testInSync(cluster, async config => {
      const proxy = await openProxy({ ...config, port: 0 })
      const client = new pg.Client(proxy.url)
      onTestFinished(() => client.end().then(() => proxy.close()))
      await client.connect()
      return async text => (await client.query(text)).rows.length
    }))

  test('a writer that gets no connection for its entry still waits for the replica of a reader', async () => {
    await cluster().query('primary', "CREATE ROLE one LOGIN PASSWORD 'one' CONNECTION LIMIT 1 IN ROLE pg_monitor")
    const lines: string[] = []
    const shared = {
      guarantee: 'commit-wait',
      pollTimeoutMs: 20_000,
      logger: { warn: (line: string) => lines.push(line) },
    } as const
    const reader = await postgres({ ...shared, nodes: cluster().urls })
    const writer = await postgres({ ...shared, nodes: [cluster().url('primary')], monitor: { user: 'one', password: 'one' } })
    onTestFinished(async () => void (await Promise.all([writer.close(), reader.close()])))
    await expect.poll(() => lines.join()).toMatch(/cannot publish its commit wait entry .*too many connections/)
    const session = writer.session()
    await session.query(`INSERT INTO items VALUES (${++ids})`)
    expect(session.lastWrite).toMatchObject({ policy: 'commit-wait', acknowledged: false })
  })

  test('the entry of a frozen process expires', async () => {
    const frozen = new pg.Client(cluster().url('primary'))
    onTestFinished(() => frozen.end())
    await frozen.on('error', () => {}).connect()
    await frozen.query(SHOW_ENTRY, [ENTRY])
    const shown = async () =>
      entriesIn((await cluster().query('primary', `SELECT ${SHOWN_ENTRIES} AS s`))[0]!.s as string).map(({ text }) => text)
    expect(await shown()).toContain(ENTRY)
    await expect.poll(shown).not.toContain(ENTRY)
  })
})

describeEachFlavor('in-sync replicas', flavor => {
  const cluster = useCluster(() => startMysqlCluster({ flavor, replicas: 1 }))

  testInSync(cluster, async config => {
    const db = await mysql(config)
    onTestFinished(() => db.close())
    return async text => ((await db.session().run(() => db.pool.promise().query(text)))[0] as unknown[]).length
  })

  test('a changed entry is read from its locks and expires', async () => {
    const connect = async () => {
      const connection = await createConnection(cluster().url('primary'))
      connection.on('error', () => {})
      onTestFinished(() => connection.destroy())
      return async (sql: string) => (await connection.query(sql))[0] as never
    }
    const [frozen, looking] = [await connect(), await connect()]
    await showText(frozen, undefined, 'tidemark cw 10 zzzzyyyyxxxx/****')
    expect(await takeSlot(frozen)).toBe(true)
    await showText(frozen, 'tidemark cw 10 zzzzyyyyxxxx/****', ENTRY)
    const shown = async () => (await shownEntries(looking)).map(({ text }) => text)
    expect(await shown()).toContain(ENTRY)
    await expect.poll(shown).toEqual([])
  })
})
