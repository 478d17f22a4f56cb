/** What all three adapters do alike: closing, reopening, credentials and setup hooks. */

import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import mysql from 'mysql2'
import pg from 'pg'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Clock, systemClock, type Timer } from '../../src/core/time/clock.ts'
import type { AttachOptions } from '../../src/orm/attach/contract/options.ts'
import { createWorkspace } from '../../src/testing/workspace.ts'
import { partsOf } from '../support/inside.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { ADAPTERS, type Login, type OrmConfig } from './adapters.ts'
import { describeEachEngine, expectOnReplica, inSession, newId, REPLICA, type Servers, WHERE } from './servers.ts'

const USERS = ['ada', 'bob']
const ON_PRIMARY = [{ node: 'primary' }]

const createUsers = (engine: Servers['engine']) =>
  USERS.flatMap(user =>
    engine === 'postgres'
      ? [`CREATE USER ${user} SUPERUSER PASSWORD 'token of ${user}'`]
      : [`CREATE USER ${user} IDENTIFIED WITH sha256_password BY 'token of ${user}'`, `GRANT ALL ON *.* TO ${user}`],
  )

function watchedClock(): Clock & { readonly timers: Set<Timer> } {
  const timers = new Set<Timer>()
  const setTimer: Clock['setTimer'] = (callback, ...others) => {
    const timer = systemClock.setTimer(() => timers.delete(timer) && callback(), ...others)
    timers.add(timer)
    return { cancel: () => timers.delete(timer) && timer.cancel() }
  }
  return { ...systemClock, setTimer, timers }
}

describeEachEngine('the lifecycle of an adapter', testAdapters, createUsers)

function testAdapters(servers: Servers): void {
  const { engine, sql } = servers
  const isPostgres = engine === 'postgres'
  const WHO = `SELECT node, ${isPostgres ? 'session_user' : "substring_index(user(), '@', 1)"} AS who FROM here`

  /** On MySQL, only the plugin knows the password, as with an IAM token. */
  function loginOf(user: string): Login {
    const login = { ...servers.login(), user, password: `token of ${user}` }
    if (isPostgres) return login

    const connection = { config: { ...login, allowPublicKeyRetrieval: true } }
    const sha256_password = () => mysql.authPlugins.sha256_password({})({ connection } as never)
    return { ...login, password: 'unused', authPlugins: { sha256_password } }
  }

  async function connectionsOf(user: string): Promise<{ readonly node: string; readonly id: unknown }[]> {
    const text = isPostgres
      ? `SELECT pid AS id FROM pg_stat_activity WHERE usename = '${user}'`
      : `SELECT id FROM information_schema.processlist WHERE user = '${user}'`
    const on = async (node: string) => (await servers.cluster.query(node, text)).map(({ id }) => ({ node, id }))
    return [...(await on('primary')), ...(await on(REPLICA))]
  }

  describe.each(Object.entries(ADAPTERS))('%s', (name, create) => {
    async function attached(config: Partial<OrmConfig> = {}, more: AttachOptions = {}) {
      const { host, port } = servers.login(REPLICA)
      const login = servers.login()
      const orm = await create({ engine, login: () => login, ...config })
      onTestFinished(async () => void (await orm.close()))

      const options = servers.options({ replicas: [{ config: { host, port } }], ...more })
      const db = await orm.attach(options)
      await expectOnReplica(db, () => orm.query(WHERE))
      return { orm, db, options }
    }

    test('a dry run logs its result when the ORM closes, and begins anew when it reopens', async () => {
      const lines: string[] = []
      const logger = { warn() {}, info: (line: string) => lines.push(line) }
      const login = servers.login()
      const orm = await create({ engine, login: () => login })
      onTestFinished(async () => void (await orm.close()))
      await orm.attach(servers.options({ useReplicas: false, logger }))
      expect(lines).toContainEqual(expect.stringMatching(/^Replicas are off/))

      for (let reads = 0; reads < 100; reads++) await orm.query(`${WHERE} WHERE node = 'private'`)
      await orm.close()
      await orm.reopen()
      await orm.query(WHERE)
      await orm.close()

      expect(lines.filter(line => line.startsWith('Dry run:'))).toEqual([
        expect.stringContaining('ran outside a session (no-session), mostly SELECT … FROM here.'),
        expect.stringContaining('too few reads'),
      ])
      expect(lines.join()).not.toContain('private')
    })

    test('a closed ORM holds no connection or timer, and is attached again when it reopens', async () => {
      const clock = watchedClock()
      const login = loginOf('ada')
      const { orm, db } = await attached({ login: () => login }, { clock })
      const { pool } = db.eventual as { readonly pool: { query(text: string, done: (error: unknown) => void): void } }
      const errorOfPool = () => new Promise(resolve => pool.query(WHERE, resolve))

      for (const _ of [1, 2]) {
        await orm.close()
        await expect.poll(() => connectionsOf('ada')).toEqual([])
        // One timer, which keeps no process alive, cuts the sockets that their servers have not closed by then.
        await expect.poll(() => clock.timers.size).toBe(0)
        expect(await errorOfPool()).toBeInstanceOf(Error)

        const reopening = orm.reopen()
        if (reopening !== undefined) await reopening
        expect(await errorOfPool()).toBeFalsy()
        await expectOnReplica(db, () => orm.query(WHERE))
        expect(clock.timers.size).toBeGreaterThan(0)
      }
    })

    test('a request in flight keeps its session across a reconnect, and earlier tokens stay valid', async () => {
      const { orm, db } = await attached({}, { secret: undefined })
      const [before, after] = [newId(), newId()]
      const find = (id: number) => orm.query(`SELECT id FROM notes WHERE id = ${id}`)
      const author = db.session()

      const earlierToken = await author.run(async () => {
        await orm.query(`INSERT INTO notes VALUES (${before})`)
        const token = author.token()
        await orm.close()
        await orm.reopen()
        await expectOnReplica(db, () => orm.query(WHERE))

        expect(db.currentSession).toBe(author)
        expect(await find(before)).toEqual([{ id: before }])
        await orm.query(`INSERT INTO notes VALUES (${after})`)
        return token
      })

      expect(author.token()).not.toBe(earlierToken)
      await expect.poll(() => inSession(db, () => find(before))).toEqual([])
      expect(await db.session(earlierToken).run(() => find(before))).toEqual([{ id: before }])
      expect(await db.session(author.token()).run(() => find(after))).toEqual([{ id: after }])
    })

    test('it recovers from a reopening during an outage, also at a new address', async () => {
      const address = await tcpProxy(servers.login().port)
      let login = { ...servers.login(), port: address.port }
      const { orm, db } = await attached({ login: () => login })

      await address.close()
      await orm.close()
      const reopenAndRead = async () => {
        await orm.reopen()
        return orm.query(WHERE)
      }
      await expect(reopenAndRead()).rejects.toThrow()

      await orm.close()
      login = servers.login()
      expect(await reopenAndRead()).toEqual(ON_PRIMARY)
      await expectOnReplica(db, () => orm.query(WHERE))
    })

    if (isPostgres && name === 'Knex') {
      test('a reopening applies changed options of the driver', async () => {
        let login = { ...servers.login(), application_name: 'before' }
        const { orm } = await attached({ login: () => login })

        await orm.close()
        login = { ...login, application_name: 'after' }
        await orm.reopen()

        expect(await orm.query('SHOW application_name')).toEqual([{ application_name: 'after' }])
      })
    }

    if (name === 'Sequelize') {
      test('it reopens, and may be attached again, after db.close() alone', async () => {
        const { orm, db, options } = await attached()

        await db.close()
        await orm.reopen()

        expect(await orm.query(WHERE)).toEqual(ON_PRIMARY)
        expect(await orm.attach(options)).toBe(db)
        await expectOnReplica(db, () => orm.query(WHERE))
      })
    }

    test('removed nodes and canaries outlast a reconnect, and attach() may be repeated after one', async () => {
      const { orm, db, options } = await attached()
      const [, replica] = db.status()
      const canary = db.canary({ everyMs: 100 })
      await db.removeNode(replica!.node)

      await orm.close()
      await orm.reopen()
      expect(await orm.attach({ ...options, pollTimeoutMs: 19_000 })).toBe(db)

      expect(db.status()).toHaveLength(1)
      await expect.poll(() => db.stats().canary.primary?.reads).toBeGreaterThan(0)
      await canary.stop()
      await expect(orm.attach(options)).rejects.toThrow('already called')
    })

    if (name === 'TypeORM') {
      test('calls of initialize() that overlap open the database once', async () => {
        const { orm, db } = await attached()
        await orm.close()
        const { core: closed } = partsOf(db)

        // Requests that each find `isInitialized` false arrive while the first one waits for the servers.
        const first = orm.reopen()
        while (partsOf(db).core === closed) await setImmediate()
        const { core: opened } = partsOf(db)
        await Promise.all([first, orm.reopen(), orm.reopen()])

        expect(partsOf(db).core === opened).toBe(true)
        await expectOnReplica(db, () => orm.query(WHERE))
      })
    }

    test("each login uses the ORM's current user and secret, on each server", async () => {
      let login = loginOf('ada')
      const { orm, db } = await attached({ login: () => login })
      await expectOnReplica(db, () => orm.query(WHO), { who: 'ada' })

      login = loginOf('bob')
      if (name === 'TypeORM') await orm.close().then(orm.reopen)
      for (const { node, id } of await connectionsOf('ada')) {
        await servers.cluster.query(node, isPostgres ? `SELECT pg_terminate_backend(${id})` : `KILL ${id}`).catch(() => {})
      }

      await expectOnReplica(db, () => orm.query(WHO), { who: 'bob' })
      await expect.poll(() => orm.query(WHO)).toEqual([{ node: 'primary', who: 'bob' }])
      expect(await connectionsOf('ada')).toEqual([])
      await expect.poll(() => partsOf(db).core.nodes.filter(({ node }) => node.health.limitation)).toHaveLength(0)
    })

    if (isPostgres) {
      test.for(['PGPASSWORD', 'PGPASSFILE'])('without a password of the ORM, %s applies', async variable => {
        const { password, ...others } = servers.login()
        const workspace = await createWorkspace()
        const file = join(workspace.directory, 'pgpass')
        writeFileSync(file, `*:*:*:*:${password}\n`, { mode: 0o600 })
        vi.stubEnv(variable, variable === 'PGPASSWORD' ? password : file)
        onTestFinished(async () => {
          vi.unstubAllEnvs()
          await workspace.remove()
        })

        const { db } = await attached({ login: () => others as Login })
        expect(db.status()).toMatchObject([{ usable: true }, { usable: true }])
        if (variable !== 'PGPASSWORD') return

        const { options } = db.pool as pg.Pool
        const ownClient = new pg.Client({ ...options, password: options.password })
        onTestFinished(() => ownClient.end())
        await ownClient.connect()
        expect((await ownClient.query(WHERE)).rows).toEqual(ON_PRIMARY)
      })
    }

    test.for(['always', 'once'])('a hook that wraps query %s has one wrapper after resets', async how => {
      const wrapped = new WeakSet<object>()
      const calls = vi.fn()
      const onConnection: OrmConfig['onConnection'] = connection => {
        if (how === 'once' && wrapped.has(connection)) return
        wrapped.add(connection)

        const { query } = connection
        connection.query = function (this: unknown, ...args) {
          calls()
          return query.apply(this, args)
        }
      }
      const hook = vi.fn(onConnection)
      const { orm } = await attached({ onConnection: hook }, { pool: isPostgres ? { max: 1 } : { connectionLimit: 1 } })

      const mostSetups = () => Math.max(...hook.mock.calls.map(([a]) => hook.mock.calls.filter(([b]) => a === b).length))
      await expect.poll(() => orm.query(sql.leaveState).then(mostSetups)).toBeGreaterThanOrEqual(3)
      const end = await orm.begin()

      calls.mockClear()
      hook.mock.lastCall?.[0].query('SELECT 1', () => {})
      expect(calls).toHaveBeenCalledTimes(1)
      await end()
    })
  })
}
