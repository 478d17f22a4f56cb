/** A read-only transaction that keeps its snapshot cannot leave a replica. With default options it must work all the same. */
import { expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { until } from '../support/until.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, REPLICA } from './table/index.ts'
import { Site } from './table/site.ts'

const BEGINNINGS = {
  postgres: {
    snapshot: [
      ['BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY'],
      ['BEGIN READ ONLY', 'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ'],
      ['BEGIN', 'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ', 'SET TRANSACTION READ ONLY'],
      ['BEGIN', 'SET TRANSACTION READ ONLY', 'SET TRANSACTION ISOLATION LEVEL REPEATABLE READ'],
      ['BEGIN READ ONLY', "SET LOCAL transaction_isolation = 'repeatable read'"],
    ],
    movable: ['BEGIN READ ONLY'],
    plain: 'BEGIN READ ONLY',
    hook: "SET default_transaction_isolation = 'repeatable read'",
  },
  mysql: {
    snapshot: [
      ['START TRANSACTION READ ONLY'],
      ['SET TRANSACTION ISOLATION LEVEL REPEATABLE READ', 'START TRANSACTION READ ONLY'],
      ['SET TRANSACTION READ ONLY', 'BEGIN'],
    ],
    movable: ['SET TRANSACTION ISOLATION LEVEL READ COMMITTED', 'START TRANSACTION READ ONLY'],
    plain: 'START TRANSACTION READ ONLY',
    hook: 'SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ',
  },
}

const except = { PgBouncer: "the rule is the client's own, and a hook's setting would stay in the pooler" }

describeRule('with default options, a read-only transaction may need the primary after its first read', { except }, servers => {
  const { snapshot, movable, plain, hook } = BEGINNINGS[servers.engine]
  const driver = DRIVERS[servers.engine]
  const where = `SELECT port FROM ${servers.here}`
  const needsPrimary = servers.engine === 'mysql' ? 'SELECT CONNECTION_ID()' : 'SELECT count(*) FROM pg_stat_activity'

  async function open(options: object = {}): Promise<{ db: Tidemark; log: string[] }> {
    const log: string[] = []
    const logger = { warn: (line: string) => void log.push(line), info() {} }
    const nodes = { primary: servers.url('primary'), replicas: servers.url(REPLICA) }
    const tidemark = (servers.engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
    const db = await tidemark({ ...nodes, pollTimeoutMs: PATIENCE_MS, logger, ...options })
    onTestFinished(() => db.close())
    return { db, log }
  }

  /** Returns the server of the transaction's first read. */
  async function transact(pool: unknown, begin: readonly string[], ...later: string[]): Promise<string | undefined> {
    const client = await driver.checkOut(pool)
    try {
      for (const sql of begin) await client.query(sql)
      const [{ port }] = await client.query(where)
      for (const sql of later) await client.query(sql)
      return servers.nodeAt(port)
    } finally {
      await client.query('ROLLBACK').finally(client.release)
    }
  }

  const untilOnReplica = (read: () => Promise<string | undefined>) =>
    until(async () => (await read()) === REPLICA, 'the replica serves the transaction')

  test('in a job and in a request, while READ COMMITTED still begins on the replica', async () => {
    const { db } = await open()
    const site = await Site.open(db, undefined)
    onTestFinished(() => site.close())

    async function story(): Promise<void> {
      for (const begin of snapshot) {
        await untilOnReplica(() => transact(db.pool, movable, needsPrimary))
        expect(await transact(db.pool, begin, needsPrimary), begin.join('; ')).toBe('primary')
      }
    }
    await story()
    await site.request(new Map(), story, {})

    expect(db.stats().reads.onPrimary.isolation).toBeGreaterThan(0)
  })

  test('also if only a hook sets the isolation level', async () => {
    const setDefault = (level: string) => servers.cluster.query('primary', `SET GLOBAL transaction_isolation = '${level}'`)
    if (servers.engine === 'mysql') {
      await setDefault('READ-COMMITTED')
      onTestFinished(async () => void (await setDefault('REPEATABLE-READ')))
    }
    const [{ db: control }, { db }] = [await open(), await open()]
    db.pool.on((servers.engine === 'mysql' ? 'connection' : 'connect') as 'connect', client => void client.query(hook))

    await untilOnReplica(() => transact(control.pool, [plain], needsPrimary))
    await untilOnReplica(async () => servers.nodeAt((await driver.query(db.pool, where))[0].port))
    expect(await transact(db.pool, [plain], needsPrimary)).toBe('primary')
  })

  test('writing the default out changes nothing', async () => {
    const latest = { guarantee: 'latest' } as const
    const [{ db }, { db: named }] = [await open(), await open({ ...latest, preset: 'fastest' })]
    const ways: ((begin: readonly string[]) => Promise<string | undefined>)[] = [
      begin => transact(named.pool, begin, needsPrimary),
      begin => db.withOptions(latest, () => transact(db.pool, begin, needsPrimary)),
      begin => db.session(undefined, latest).run(() => transact(db.pool, begin, needsPrimary)),
    ]

    for (const way of ways) {
      await untilOnReplica(() => way(movable))
      expect(await way(snapshot[0])).toBe('primary')
    }
  })

  test('an application that asks for replicas keeps them', async () => {
    const { db } = await open()

    for (const begin of snapshot) {
      const hinted = begin.map(sql => (/^(BEGIN|START)/.test(sql) ? `/* tidemark: replica */ ${sql}` : sql))
      await untilOnReplica(() => transact(db.replica.pool, begin))
      await untilOnReplica(() => transact(db.eventual.pool, begin))
      await untilOnReplica(() => db.session(undefined, { guarantee: 'read-your-writes' }).run(() => transact(db.pool, begin)))
      if (!begin.includes('BEGIN')) await untilOnReplica(() => transact(db.pool, hinted))
    }
  })

  test('a dry run predicts neither an error nor a replica', async () => {
    const { db, log } = await open({ useReplicas: false })
    const offloaded = () => db.stats().reads.onPrimary['replicas-off'] ?? 0
    const atStart = offloaded()
    await until(() => transact(db.pool, movable).then(() => offloaded() > atStart), 'the dry run counts a transaction')
    const before = offloaded()

    // Only a replica would report the level that a SET LOCAL has chosen, so that transaction's read is counted.
    const declared = snapshot.filter(begin => !begin.join().includes('SET LOCAL'))
    for (const begin of declared) await transact(db.pool, begin, needsPrimary)
    expect([offloaded(), log.filter(line => line.includes('NEEDS_PRIMARY'))]).toEqual([before, []])
  })
})
