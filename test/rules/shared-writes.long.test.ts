/** The replica is paused and lacks a commit, so a read stays there only if the token store allows it. */
import { AsyncResource } from 'node:async_hooks'
import { describe, expect, onTestFinished, test } from 'vitest'
import { mysqlTokenStore } from '../../src/engines/mysql/index.ts'
import { postgresTokenStore, type Tidemark } from '../../src/engines/postgres/index.ts'
import { memoryTokenStore } from '../../src/index.ts'
import { gate } from '../http/fixtures.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { whilePaused } from '../support/replicas.ts'
import { until } from '../support/until.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, newId, REPLICA, Table, User } from './table/index.ts'
import { ORM_NAMES, openOrm } from './table/orm-transactions.ts'

const insert = (id: number) => `INSERT INTO notes VALUES (${id})`

describeRule('a shared write', {}, servers => {
  const driver = DRIVERS[servers.engine]
  const select = (id: number) => `SELECT port FROM ${servers.here}, notes WHERE id = ${id}`
  const where = `SELECT port FROM ${servers.here}`

  test('is seen by those who include its object, on every path and in every mode', async () => {
    const options = (kind: string) => (kind === 'proxy' ? {} : { store: memoryTokenStore() })
    await using table = await Table.open(servers, { options, except: ({ path }) => path === 'proxy' && 'it has no such calls' })

    await table.each(async (cell, together) => {
      const { db } = cell.application
      const id = newId()
      await together(() => servers.cluster.pause(REPLICA))

      await cell.write(insert(id), { user: new User() })
      await db.shareWrites({ objects: [`note:${id}`] })
      const rows = await cell.request(async caller => {
        await db.currentSession?.includeWritesTo(`note:${id}`)
        return caller.read(select(id))
      })

      await together(() => servers.cluster.resume(REPLICA))
      expect(cell.nodeOf(rows)).toBe('primary')
    })
  })

  /** Runs `sql` for a reader who includes `name`, and for the user of that name. Returns the nodes that found a row. */
  async function readBoth(db: Tidemark, name: string, sql: string) {
    const [ofObject, ofUser] = [db.session(), db.session(undefined, { user: name })]
    await ofObject.includeWritesTo(name)
    const nodeOf = async (session: typeof ofUser) => servers.nodeAt((await driver.query(session.pool, sql))[0]?.port)
    return [await nodeOf(ofObject), await nodeOf(ofUser)]
  }

  async function untilOnReplica(db: Tidemark, name: string): Promise<void> {
    const isOnReplica = async () => (await readBoth(db, name, where)).every(node => node === REPLICA)
    await until(isOnReplica, `the replica serves the readers of ${name}`)
  }

  async function open(orm: string, options: object) {
    const opened = await openOrm(orm, servers, { storeTimeoutMs: PATIENCE_MS, ...options })
    onTestFinished(async () => void (await opened.close()))
    await untilOnReplica(opened.db, 'ann')
    return { ...opened, share: () => opened.db.shareWrites({ users: ['ann'], objects: ['ann'] }) }
  }

  describe.each(ORM_NAMES)('in a transaction of %s', name => {
    test('takes effect at the commit, in a session or without one, and not after a rollback', async () => {
      const { db, share, transaction } = await open(name, { store: memoryTokenStore() })
      const write = (id: number, end = () => {}) =>
        transaction(async inner => {
          await inner.transaction(share)
          await inner.query(insert(id))
          end()
        })
      const fail = () => expect.fail('rolled back')

      await whilePaused(servers.cluster, async () => {
        await servers.cluster.query('primary', insert(newId()))
        await expect(db.session().run(() => write(newId(), fail))).rejects.toThrow('rolled back')
        await untilOnReplica(db, 'ann')
      })

      for (const run of [(work: () => Promise<void>) => db.session().run(work), db.background.run]) {
        await untilOnReplica(db, 'ann')
        await whilePaused(servers.cluster, async () => {
          const id = newId()
          await run(() => write(id))
          expect(await readBoth(db, 'ann', select(id))).toEqual(['primary', 'primary'])
        })
      }
    })
  })

  test('follows a transaction that moves from a replica, as it does on PostgreSQL with deferBegin', async () => {
    const { db, share } = await open('Kysely', {
      store: memoryTokenStore(),
      ...(servers.engine === 'postgres' && { deferBegin: true }),
    })
    const id = newId()

    await whilePaused(servers.cluster, async () => {
      await servers.cluster.query('primary', insert(newId()))
      const isShared = () =>
        db.session().run(async () => {
          const client = await driver.checkOut(db.pool)
          await client.query('BEGIN')
          await db.currentSession?.includeWritesTo('ann')

          // The primary serves while a check of the catalog is pending.
          const isReady = servers.engine === 'mysql' || servers.nodeAt((await client.query(where))[0]?.port) === REPLICA
          if (isReady) await share().then(() => client.query(insert(id)))
          await client.query('COMMIT').finally(client.release)
          return isReady
        })
      await until(isShared, 'a transaction that includes the object has read on the replica')
      expect(await readBoth(db, 'ann', select(id))).toEqual(['primary', 'primary'])
    })
  })

  /** A store that records the keys of shares, and the most that it has had to store at once. */
  function watchedStore() {
    const memory = memoryTokenStore()
    const seen = { keys: [] as string[], inFlight: 0, most: 0 }
    const raise: typeof memory.raise = async (key, ...rest) => {
      if (!key.startsWith('fan')) return memory.raise(key, ...rest)
      seen.keys.push(key)
      seen.most = Math.max(seen.most, ++seen.inFlight)
      await new Promise(setImmediate)
      seen.inFlight--
      return memory.raise(key, ...rest)
    }
    return { store: { get: (key: string) => memory.get(key), raise }, seen }
  }

  test("of a job is not stored again by a stranger's open transaction", async () => {
    const { store, seen } = watchedStore()
    const { db, transaction } = await open('Kysely', { store })
    const [hasWritten, mayCommit] = [gate(), gate()]
    const order = db.session().run(() =>
      transaction(async tx => {
        await tx.query(insert(newId()))
        hasWritten.open()
        await mayCommit.opened
      }),
    )
    await hasWritten.opened

    await db.background.run(() => db.shareWrites({ users: ['fan 1'] }))
    await db.shareWrites({ users: ['fan 2'] })
    mayCommit.open()
    await order

    expect(seen.keys).toEqual(['fan 1', 'fan 2'])
  })

  test("takes effect at a request's commit from background.run(), and after the request has lost its context", async () => {
    const { db, share } = await open('Kysely', { store: memoryTokenStore() })
    const outside = new AsyncResource('a callback')
    type Work = () => Promise<unknown>
    const ways = [
      (commit: Work) => db.background.run(share).then(commit),
      (commit: Work) => outside.runInAsyncScope(() => share().then(commit)),
    ]

    for (const shareAndCommit of ways) {
      await untilOnReplica(db, 'ann')
      const id = newId()
      await db.session().run(async () => {
        const client = await driver.checkOut(db.pool)
        await client.query('BEGIN')
        await client.query(insert(newId()))
        // The replica gets the position that is stored at once, so only a share at the commit can make the readers leave it.
        await shareAndCommit(async () => {
          await untilOnReplica(db, 'ann')
          await whilePaused(servers.cluster, async () => {
            await client.query(insert(id))
            await client.query('COMMIT').finally(client.release)
            expect(await readBoth(db, 'ann', select(id))).toEqual(['primary', 'primary'])
          })
        })
      })
    }
  })

  test('has a limit for all calls together, and a small call does not wait for the large ones to end', async () => {
    const { store, seen } = watchedStore()
    const { db } = await open('Kysely', { store })
    const fans = (job: number) => Array.from({ length: 100 }, (_, n) => `fan ${job} ${n}`)

    const large = Array.from({ length: 10 }, (_, job) => db.shareWrites({ users: fans(job) }))
    await Promise.all([...large, db.shareWrites({ users: ['fan of one'] })])

    expect(new Set(seen.keys).size).toBe(1_001)
    expect(seen.most).toBeLessThanOrEqual(100)
    expect(seen.keys.indexOf('fan of one')).toBeLessThan(200)
  })

  test.each(['read-your-writes', 'commit-wait'])(
    'of another pool is seen with commit wait, on a database with %s',
    async guarantee => {
      const opened = await openOrm('Kysely', servers, { guarantee, commitWaitMs: 1_000, store: memoryTokenStore() })
      onTestFinished(async () => void (await opened.close()))
      const { db } = opened
      const nodeOf = async (sql: string) =>
        servers.nodeAt((await driver.query(db.session(undefined, { guarantee: 'commit-wait' }).pool, sql))[0]?.port)
      await until(async () => (await nodeOf(where)) === REPLICA, 'the replica serves reads with commit wait')

      await whilePaused(servers.cluster, async () => {
        const id = newId()
        await servers.cluster.query('primary', insert(id))
        await db.shareWrites({ users: ['ann'], objects: ['note'] })
        expect(await nodeOf(select(id))).toBe('primary')
      })
    },
  )

  test('works with two pools, and with a store in the database', async () => {
    const store = servers.engine === 'mysql' ? mysqlTokenStore() : postgresTokenStore()
    const { db, share } = await open('Kysely', { store })
    await until(() => db.session(undefined, { user: 'ann' }).ready(), 'the store is trusted')
    await untilOnReplica(db, 'ann')
    const id = newId()

    await whilePaused(servers.cluster, async () => {
      await db.background.run(() => driver.query(db.primary.pool, insert(id)))
      await share()

      const session = db.session()
      await session.includeWritesTo('ann')
      expect(await session.run(() => driver.query(db.replica.pool, select(id)))).toHaveLength(1)
      expect(await readBoth(db, 'ann', select(id))).toEqual(['primary', 'primary'])
    })
  })
})
