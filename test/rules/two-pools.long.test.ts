/** `db.primary.pool` and `db.replica.pool` in real requests. The replica is paused throughout, and lacks a commit. */

import { beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { collect } from '../support/failover.ts'
import { inside } from '../support/inside.ts'
import { afterChecks } from '../support/replicas.ts'
import { until } from '../support/until.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, newId, REPLICA } from './table/index.ts'
import type { Engine } from './table/servers.ts'
import type { RequestOptions } from './table/site.ts'
import { openShop, openShops, type Path, type Shop, type Side } from './two-pools/shops.ts'

const POST = { method: 'POST' }
const insert = () => `INSERT INTO notes VALUES (${newId()})`

interface Stage extends Path {
  /** Resolves to the node that serves a read through this pool. */
  read(side: Side, comment?: string): Promise<string | undefined>
  /** Runs `work` as one request of the stage's browser. */
  request<T>(work: () => Promise<T>, options?: RequestOptions): Promise<T>
  readonly cookies: Map<string, string>
}

const schema = (engine: Engine) => [`CREATE PROCEDURE report() ${engine === 'mysql' ? 'SELECT 1' : "LANGUAGE sql AS 'SELECT 1'"}`]

describeRule('two pools keep their routing', { schema }, servers => {
  const where = `SELECT port FROM ${servers.here}`
  let shops: Shop[]
  let withoutTokens: Shop[]

  beforeAll(async () => {
    shops = await openShops(servers)
    withoutTokens = await Promise.all(['latest', 'commit-wait'].map(guarantee => openShop(servers, { guarantee })))

    for (const path of shops.flatMap(({ paths }) => paths)) {
      await until(async () => (await stageOf(path).read('replica')) === REPLICA, `the replica serves ${path.name}`)
    }
    await servers.cluster.pause(REPLICA)
    await withoutTokens[1].paths[0].send('primary', insert())
    return () => Promise.all([...shops, ...withoutTokens].map(shop => shop.close()))
  })

  function stageOf(path: Path): Stage {
    const cookies = new Map<string, string>()
    return {
      ...path,
      cookies,
      read: async (side, comment = '') => servers.nodeAt((await path.send(side, comment + where))[0].port),
      request: (work, options = {}) => path.site.request(cookies, work, options),
    }
  }

  /** Runs `story` for a new visitor on each path, and compares what it returns. */
  async function expectOf(story: (stage: Stage) => Promise<unknown>, expected: unknown, chosen = shops) {
    for (const path of chosen.flatMap(({ paths }) => paths)) {
      const { result } = await afterChecks(() => story(stageOf(path)))
      expect.soft(result, path.name).toEqual(expected)
    }
  }

  const inPost = (story: (stage: Stage) => Promise<unknown>) => (stage: Stage) => stage.request(() => story(stage), POST)

  describe('the primary pool', () => {
    test('reads from the primary in every request and mode, with a reason of its own', async () => {
      async function story({ db, read, request }: Stage) {
        using reads = collect('tidemark:read')
        const onPrimary = () => read('primary')
        const nodes = [
          await onPrimary(),
          await request(onPrimary),
          await request(onPrimary, POST),
          await db.withOptions({ guarantee: 'eventual' }, onPrimary),
          await read('primary', '/* tidemark: replica */ '),
        ]
        return [new Set(nodes), new Set(reads.messages.map(({ reason }) => reason))]
      }

      await expectOf(story, [new Set(['primary']), new Set(['primary-pool'])], [...shops, ...withoutTokens])
      expect(shops.flatMap(({ db }) => db.reasons()).filter(({ reason }) => reason === 'primary-pool')).toEqual([])
    })

    test('gives no token for a read, and moves no later read', async () => {
      async function story({ read, request }: Stage) {
        const readBoth = async () => [await read('primary'), await read('replica')]
        return [await request(readBoth), await request(readBoth, POST), await request(() => read('replica'))]
      }
      await expectOf(story, [['primary', REPLICA], ['primary', REPLICA], REPLICA])
    })

    test('gives a token for a write, which moves only the reads of its author', async () => {
      async function story(stage: Stage) {
        const { send, read, request } = stage
        const onReplica = () => read('replica')
        const atOnce = await request(() => send('primary', insert()).then(onReplica), POST)
        const later = [await request(onReplica), await request(onReplica, POST)]
        return [atOnce, ...later, await stageOf(stage).request(onReplica)]
      }
      await expectOf(story, ['primary', 'primary', 'primary', REPLICA])
    })
  })

  describe('the replica pool', () => {
    test('reads from the replica in a GET, in a POST and outside a session', async () => {
      async function story({ read, request }: Stage) {
        const onReplica = () => read('replica')
        return [await request(onReplica), await request(onReplica, POST), await onReplica()]
      }
      await expectOf(story, [REPLICA, REPLICA, REPLICA])
    })

    test('keeps the precaution for a client without a token', async () => {
      const bearer = { ...POST, headers: { authorization: 'Bearer ann' } }
      await expectOf(({ read, request }) => request(() => read('replica'), bearer), 'primary')
    })

    test('never weakens latest', async () => {
      async function story({ db, read }: Stage) {
        const inCall = await db.withOptions({ guarantee: 'latest' }, () => read('replica'))
        const inSession = await db.session(undefined, { guarantee: 'latest' }).run(() => read('replica'))
        db.currentSession!.setGuarantee('latest')
        return [inCall, inSession, await read('replica')]
      }
      await expectOf(inPost(story), ['primary', 'primary', 'primary'])
    })

    test('never weakens a mode without tokens, in a request or outside', async () => {
      async function story({ read, request }: Stage) {
        return [await request(() => read('replica'), POST), await read('replica')]
      }
      await expectOf(story, ['primary', 'primary'], withoutTokens)
    })

    test("never weakens a hint, background work or a login store's write-back", async () => {
      async function story({ db, read }: Stage) {
        const hinted = await read('replica', '/* tidemark: primary */ ')
        const inBackground = await db.background.run(() => read('replica'))
        inside(db.currentSession!).needs.beginWriteBack()
        return [hinted, inBackground, await read('replica')]
      }
      await expectOf(inPost(story), ['primary', 'primary', 'primary'])
    })

    test('never weakens monotonic reads', async () => {
      async function story({ db, read }: Stage) {
        db.currentSession!.setGuarantee('monotonic-reads')
        return [await read('replica'), await read('primary'), await read('replica')]
      }
      await expectOf(inPost(story), [REPLICA, 'primary', 'primary'])
    })

    test('refuses a write, also where its reads run on the primary', async () => {
      const id = newId()
      async function story({ db, send }: Stage) {
        const write = () => send('replica', `INSERT INTO notes VALUES (${id})`).catch(error => (error.cause ?? error).message)
        return [await write(), await db.background.run(write)]
      }

      const refusal = expect.stringContaining('Send it through db.primary.pool')
      await expectOf(inPost(story), [refusal, refusal])
      expect(await shops[0].paths[0].send('primary', `SELECT id FROM notes WHERE id = ${id}`)).toEqual([])
    })

    test('refuses to lock rows for an update', async () => {
      const story = ({ send }: Stage) => send('replica', `${where} FOR UPDATE`).catch(error => (error.cause ?? error).message)
      await expectOf(story, expect.stringContaining('Send it through db.primary.pool'))
    })

    test('counts each statement that moves to the primary although it is no plain read', async () => {
      const { db, paths } = shops[0]
      const texts = ['CALL report()', ...(servers.engine === 'postgres' ? [`SET LOCAL work_mem = '8MB'; ${where}`] : [])]
      const senders = paths.filter(({ name }) => name === 'pool.query' || name === 'client')
      using reads = collect('tidemark:read')

      for (const { send } of senders) {
        for (const text of texts) await db.session().run(() => send('replica', text).then(() => send('primary', text)))
      }

      expect(reads.messages).toMatchObject(Array(2 * texts.length).fill({ reason: 'primary-only' }))
      expect(db.reasons()).toContainEqual(expect.objectContaining({ text: 'CALL report()', count: 2 }))
    })
  })

  if (servers.engine === 'mysql') {
    describe("the replica pool, like a plain pool on MySQL's replica", () => {
      const STATUS = 'SHOW REPLICA STATUS'

      test('takes shared locks there', async () => {
        const story = async ({ send }: Stage) => servers.nodeAt((await send('replica', `${where} FOR SHARE`))[0].port)
        await expectOf(story, REPLICA)
      })

      test('answers a lag check from there in every mode, even for an author whose reads have moved', async () => {
        async function story({ send, read }: Stage) {
          await send('primary', insert())
          const node = await read('replica')
          const status = await send('replica', STATUS)
          const channels = await send('replica', 'SELECT * FROM performance_schema.replication_applier_status')
          return [node, status.length, channels.length, (await send('primary', STATUS)).length]
        }

        const singleStatements = [...shops, withoutTokens[0]].map(shop => ({
          ...shop,
          paths: shop.paths.filter(({ name }) => !name.includes('transaction')),
        }))
        await expectOf(inPost(story), ['primary', 1, 1, 0], singleStatements)
      })

      test('answers it from there for a client that SET has pinned to the primary', async () => {
        const client = await DRIVERS.mysql.checkOut(withoutTokens[1].db.replica.pool)
        await client.query("SET time_zone = '+01:00'")
        const status = await client.query(STATUS).finally(client.release)

        expect(status).toMatchObject([{ Replica_SQL_Running: 'No' }])
      })
    })
  }

  if (servers.engine === 'postgres') {
    describe("the replica pool, like a plain pool on PostgreSQL's replica", () => {
      const CHECKS = [
        'SELECT pg_last_wal_replay_lsn() IS NOT NULL AND pg_is_in_recovery() AS standby',
        'SELECT count(*) = 1 AS standby FROM pg_stat_wal_receiver',
        'SELECT CASE WHEN pg_is_in_recovery() THEN true ELSE pg_current_wal_lsn() IS NULL END AS standby',
      ]

      test('answers a lag check from there in every mode, even for an author whose reads have moved', async () => {
        async function story({ db, send }: Stage) {
          const isStandby = async (side: Side, sql: string) => (await send(side, sql))[0].standby
          await send('primary', insert())
          return {
            checks: await Promise.all(CHECKS.map(sql => isStandby('replica', sql))),
            withData: await isStandby('replica', 'SELECT count(*), pg_is_in_recovery() AS standby FROM notes'),
            hinted: await isStandby('replica', `/* tidemark: primary */ ${CHECKS[0]}`),
            otherPools: [await isStandby('primary', CHECKS[0]), (await db.pool.query(CHECKS[0])).rows[0].standby],
          }
        }

        // A transaction or a cursor stays on the server that its session needs.
        const singleStatements = [...shops, withoutTokens[0]].map(shop => ({
          ...shop,
          paths: shop.paths.filter(({ name }) => !/transaction|cursor/.test(name)),
        }))
        const expected = { checks: [true, true, true], withData: false, hinted: false, otherPools: [false, false] }
        await expectOf(inPost(story), expected, singleStatements)
      })

      test('answers a lag check from there for a client that is pinned to the primary', async () => {
        const client = await DRIVERS.postgres.checkOut(withoutTokens[1].db.replica.pool)
        onTestFinished(() => client.release())
        await client.query('SELECT pg_backend_pid()')

        for (const sql of CHECKS) expect(await client.query(sql), sql).toEqual([{ standby: true }])
      })
    })
  }

  test('none of this is logged as a problem', () => {
    expect(shops.flatMap(({ log }) => log).filter(line => /replication|deferBegin|without a session/.test(line))).toEqual([])
  })
})
