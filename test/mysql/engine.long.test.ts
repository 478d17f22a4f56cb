/** The engine below the pool, on one primary and one replica. */

import { syncBuiltinESMExports } from 'node:module'
import os from 'node:os'
import mysql from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { mysqlTokenStore, Tidemark, type TidemarkConfig } from '../../src/engines/mysql/index.ts'
import { LOCATE } from '../../src/engines/mysql/server/internal-queries.ts'
import { primary } from '../../src/index.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { collected } from '../../src/testing/engine-contract/events.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { describeTokenStore } from '../stores/token-store-contract.ts'
import { portOf, SECRET, until, withPort } from '../support/database.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { REMOVAL } from '../support/objects-page.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'
import { CONNECTION_SCHEMA, describeConnectionState, inCheckout, releaseAfter } from './connection-state.ts'
import { nodeOf, open, PATIENCE_MS, runAll, scalar, untilServedBy } from './open-database.ts'
import { describeReleasedState, RELEASE_SCHEMA } from './released-state.ts'

const REPLICA = 'replica-1'
const READ = 'SELECT v FROM t WHERE id = ?'
const ONE = { pool: { connectionLimit: 1 } }
const SCHEMA = [
  'CREATE TABLE t (id int PRIMARY KEY, v int)',
  'CREATE TABLE watched (id int)',
  'CREATE TABLE later (id int)',
  'CREATE DATABASE other',
  'CREATE FUNCTION put(i int) RETURNS int DETERMINISTIC BEGIN INSERT INTO t VALUES (i, 1); RETURN 1; END',
  "CREATE PROCEDURE put_and_fail(i int) BEGIN INSERT INTO t VALUES (i, 1); SIGNAL SQLSTATE '45000'; END",
  'CREATE FUNCTION put_next() RETURNS int DETERMINISTIC BEGIN INSERT INTO later VALUES (7); RETURN 1; END',
  "CREATE FUNCTION taint() RETURNS int DETERMINISTIC BEGIN SET @secret = 'ann'; DO GET_LOCK('held', 0); RETURN (SELECT 1); END",
  "CREATE FUNCTION fail() RETURNS int DETERMINISTIC BEGIN SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = 30001; RETURN 1; END",
  'CREATE VIEW writing AS SELECT put_next() AS n',
  'CREATE VIEW tainting AS SELECT taint() AS n',
  'CREATE VIEW failing AS SELECT fail() AS n',
  "CREATE TRIGGER locking BEFORE INSERT ON watched FOR EACH ROW SET NEW.id = GET_LOCK('held', 0)",
  'CREATE USER modest',
  'GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON app.* TO modest',
  'CREATE USER limited WITH MAX_USER_CONNECTIONS 1',
  'GRANT ALL ON app.* TO limited',
]

describeEachFlavor('the engine', flavor => {
  let cluster: Cluster
  let ids = 0
  const opened = (config?: TidemarkConfig, user?: string) => open(cluster, config, user)
  const alone = (config?: TidemarkConfig, user?: string) => opened({ replicas: [], ...config }, user)
  const pause = async () => {
    await cluster.caughtUp()
    await cluster.pause(REPLICA)
    onTestFinished(() => cluster.resume(REPLICA).then(() => cluster.caughtUp()))
  }
  const connectTo = async (node: string) => {
    const connection = await mysql.createConnection(cluster.url(node))
    onTestFinished(() => connection.destroy())
    return connection
  }
  /** Tidemark on the primary alone, with all that it sends on the application's one connection. */
  const overheard = async () => {
    const proxy = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => proxy.close())
    const sent = new Map<unknown, string[]>()
    proxy.onRequest = (chunk, socket) => void sent.set(socket, [...(sent.get(socket) ?? []), chunk.toString('latin1')])
    const { db } = await alone({ primary: withPort(cluster.url('primary'), proxy.port), ...ONE })
    const between = (first: string, last: string) => {
      const texts = [...sent.values()].find(each => each.some(text => text.includes(first)))!
      return texts.slice(
        texts.findIndex(text => text.includes(first)) + 1,
        texts.findIndex(text => text.includes(last)),
      )
    }
    return { db, between }
  }
  /** Waits until Tidemark knows the views and triggers: a plain statement then leaves its connection as it is. */
  const untilKnown = (db: Tidemark) => {
    const session = db.session()
    const isKept = async () => {
      await session.query('INSERT INTO t VALUES (?, 1), (?, 1) ON DUPLICATE KEY UPDATE v = 1', [++ids, ++ids])
      return (await scalar(session, 'SELECT ROW_COUNT()').catch(() => 'refused')) === 2
    }
    return until(isKept, 'a write is followed by no reset')
  }

  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 1 })
    await runAll(cluster, 'primary', ...SCHEMA, ...CONNECTION_SCHEMA, ...RELEASE_SCHEMA)
    await cluster.caughtUp()
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  describe('capture', () => {
    test.each([
      ['a plain write', 'INSERT INTO t VALUES (?, 1)'],
      ['a write that returns rows', flavor === 'mariadb' ? 'INSERT INTO t VALUES (?, 1) RETURNING v' : 'SELECT put(?)'],
      ['a write behind another’s header', 'INSERT INTO later VALUES (1); SELECT put(?)'],
      ['a write that fails after its commit', 'CALL put_and_fail(?)'],
    ])('%s is read back, from the replica only when it has the write', async (_, sql) => {
      const { db } = await opened({ pool: { multipleStatements: true } })
      await pause()
      const [author, id] = [db.session(), ++ids]
      await author.query(sql, [id]).catch(error => expect(error.sqlState).toBe('45000'))
      expect(author.history).toMatchObject({ uncertain: false, writes: { isZero: false } })
      const [{ position }] = (await cluster.query(
        'primary',
        `SELECT @@global.${flavor === 'mysql' ? 'gtid_executed' : 'gtid_binlog_pos'} AS position`,
      )) as [{ position: string }]
      expect(author.history.writes.entries.map(({ offset }) => String(offset))).toEqual([/\d+$/.exec(position)![0]])
      const reader = db.session(author.token())
      expect([await scalar(reader, READ, [id]), reader.lastOutcome?.node]).toEqual([1, 'primary'])
      expect(await scalar(db.eventual, READ, [id])).toBeUndefined()
      await cluster.resume(REPLICA)
      expect(await untilServedBy(reader, REPLICA, READ, [id])).toEqual([1])
    })

    test('a write that changes nothing is read back, too', async () => {
      const { db } = await opened()
      await pause()
      const [author, id] = [db.session(), ++ids]
      await cluster.query('primary', 'INSERT INTO t VALUES (?, 1)', [id])
      await author.query('UPDATE t SET v = 1 WHERE id = ?', [id])
      expect([await scalar(author, READ, [id]), await scalar(db.eventual, READ, [id])]).toEqual([1, undefined])
    })

    test('the answer to a plain write carries its position, also after a reset', async () => {
      const { db, between } = await overheard()
      const author = db.session()
      await author.query('SELECT @a := 1 FROM dual')
      await author.query('INSERT INTO t VALUES (?, 1) /* first */', [++ids])
      await author.query('UPDATE t SET v = v WHERE id = ? /* second */', [ids])
      await author.query('SELECT 1 /* third */')
      const internalQueries = (texts: string[]) => texts.filter(text => text.includes('AS log_bin')).length
      expect([internalQueries(between('first', 'second')), internalQueries(between('second', 'third'))]).toEqual([0, 1])
    })

    test.each([
      ['the replica', {}],
      ['the primary', { ladder: [primary()] }],
    ])('a read that turns out to write on %s runs once, as a write', async (_, config) => {
      const { db } = await opened(config)
      await cluster.query('primary', 'DELETE FROM later')
      await pause()
      const author = db.session()
      await author.query('SELECT n FROM writing')
      expect(author.history.writes.isZero).toBe(false)
      expect(await cluster.query('primary', 'SELECT id FROM later')).toEqual([{ id: 7 }])
      expect(await cluster.query(REPLICA, 'SELECT id FROM later')).toEqual([])
    })
  })

  test('connections to a replica are read-only for a user with all privileges, also after a reset', async () => {
    await cluster.query(
      REPLICA,
      `SET GLOBAL ${flavor === 'mysql' ? 'super_' : ''}read_only = ${flavor === 'mysql' ? 'OFF' : 'ON'}`,
    )
    const { db } = await opened(ONE)
    await pause()
    for (let round = 0; round < 2; round++) {
      await db.eventual.query('SELECT n FROM tainting')
      await untilKnown(db)
      await db.eventual.query('INSERT INTO t VALUES (?, 1)', [++ids], { on: 'replica' })
      expect([await cluster.query('primary', READ, [ids]), await cluster.query(REPLICA, READ, [ids])]).toEqual([[{ v: 1 }], []])
    }
    // Control: the server alone lets this user write.
    const direct = await connectTo(REPLICA)
    await direct.query('START TRANSACTION')
    await direct.query('INSERT INTO t VALUES (0, 0)')
    await direct.query('ROLLBACK')
  })

  test('latest sees another program’s commit, and uses the replica when that has it', async () => {
    const { db } = await opened({ guarantee: 'latest' })
    await pause()
    const [reader, id] = [db.session(), ++ids]
    await cluster.query('primary', 'INSERT INTO t VALUES (?, 1)', [id])
    expect([await scalar(reader, READ, [id]), await scalar(db.eventual, READ, [id])]).toEqual([1, undefined])
    await cluster.resume(REPLICA)
    expect(await untilServedBy(reader, REPLICA, READ, [id])).toEqual([1])
  })

  test('latest asks the primary one query, however old the last poll is', async () => {
    const proxy = await tcpProxy(portOf(cluster.url('primary')))
    onTestFinished(() => proxy.close())
    const sent = new Map<unknown, string[]>()
    proxy.onRequest = (chunk, socket) => void sent.set(socket, [...(sent.get(socket) ?? []), chunk.toString('latin1')])
    const url = withPort(cluster.url('primary'), proxy.port)
    const { db } = await opened({ guarantee: 'latest', primary: url, pollIntervalMs: PATIENCE_MS })
    await untilServedBy(db.session(), REPLICA, READ, [0])

    // Tidemark's clock jumps by a slow round trip before each read.
    const now = performance.now.bind(performance)
    let skippedMs = 0
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => now() + skippedMs)
    onTestFinished(() => clock.mockRestore())
    sent.clear()
    for (let n = 0; n < 3; n++) {
      skippedMs += 300
      await untilServedBy(db.session(), REPLICA, READ, [0])
    }

    // The monitor has a connection of its own.
    const isPosition = (text: string) => text.endsWith(LOCATE)
    const ofReads = [...sent.values()].findLast(texts => texts.some(isPosition)) ?? []
    expect(ofReads.some(isPosition)).toBe(true)
    expect(ofReads.slice(ofReads.findIndex(isPosition)).filter(text => /SHOW|SELECT/.test(text) && !isPosition(text))).toEqual([])
  })

  describe('nothing of one user reaches another', () => {
    const LEFT =
      "SELECT CONCAT_WS(',', IF(@secret IS NULL, NULL, 'secret'), IF(IS_USED_LOCK('held') = CONNECTION_ID(), 'held', NULL))"

    test.each([
      ['a stored function', 'SELECT taint()', undefined],
      ['a view', 'SELECT n FROM tainting', undefined],
      ['a trigger', 'INSERT INTO watched VALUES (1)', undefined],
      ['a trigger that the user may not see', 'INSERT INTO watched VALUES (1)', 'modest'],
    ])('what %s has left is undone', async (_, sql, user) => {
      // Control: a plain connection keeps it.
      const plain = await connectTo('primary')
      await plain.query(sql)
      expect(await scalar(plain as never, LEFT)).toContain('held')
      await plain.reset()
      const { db } = await alone(ONE, user)
      if (user === undefined) await untilKnown(db)
      // One session, so that only the reset after the statement can help.
      const session = db.session()
      for (let round = 0; round < 20; round++) {
        await session.query(sql)
        expect(await scalar(session, LEFT)).toBe('')
      }
    })

    test('a read of a table with a trigger is followed by no reset', async () => {
      const { db } = await alone(ONE)
      const session = db.session()
      // A reset would make FOUND_ROWS() forget the read.
      const isKept = async () => {
        await session.query('SELECT COUNT(*) FROM watched UNION ALL SELECT 1 UNION ALL SELECT 2 /* tidemark: primary */')
        return (await scalar(session, 'SELECT FOUND_ROWS()').catch(() => 'refused')) === 3
      }
      await until(isKept, 'the connection is left as it is')
    })

    test('another program’s new trigger is noticed', async () => {
      const { db } = await alone(ONE)
      await untilKnown(db)
      await cluster.query('primary', "CREATE TRIGGER fresh BEFORE UPDATE ON later FOR EACH ROW SET NEW.id = GET_LOCK('held', 0)")
      onTestFinished(() => runAll(cluster, 'primary', 'DROP TRIGGER fresh'))
      await cluster.query('primary', 'INSERT INTO later VALUES (2)')
      const session = db.session()
      const isUndone = async () => (await session.query('UPDATE later SET id = 2')) && (await scalar(session, LEFT)) === ''
      await until(isUndone, 'the lock is released')
      await untilKnown(db)
      expect(await isUndone()).toBe(true)
    })

    test('a transaction, a setting, a database and the last statement’s traces do not stay', async () => {
      const { db } = await alone({ pool: { connectionLimit: 1, charset: 'latin1_german1_ci' } })
      const state = "SELECT CONCAT_WS(',', DATABASE(), @@time_zone, @@collation_connection, LAST_INSERT_ID())"
      for (const sql of [
        'USE other',
        "SET time_zone = '+05:00'",
        'SET NAMES ascii',
        'UPDATE t SET v = LAST_INSERT_ID(5) WHERE id = 1',
      ]) {
        await untilKnown(db)
        await (sql.startsWith('UPDATE') ? db.session().query(sql) : releaseAfter(db, sql))
        expect(await inCheckout(db, 'BEGIN', state)).toBe('app,SYSTEM,latin1_german1_ci,0')
      }
      await releaseAfter(db, 'START TRANSACTION')
      await db.session().query('INSERT INTO t VALUES (?, 1)', [++ids])
      expect(await cluster.query('primary', READ, [ids])).toEqual([{ v: 1 }])
    })
  })

  test('the next user gets what the login and the application set up', async () => {
    await cluster.query('primary', 'SET GLOBAL init_connect = "SET time_zone = \'+03:00\'; SET group_concat_max_len = 77"')
    onTestFinished(() => runAll(cluster, 'primary', "SET GLOBAL init_connect = ''"))
    const { db } = await alone(ONE, 'modest')
    db.pool.on('connection', connection => connection.query("SET @tenant = 'shop'"))
    const state = "SELECT CONCAT_WS(' ', @@time_zone, @@group_concat_max_len, @tenant, @@sql_mode)"
    const before = await scalar(db.session(), state)
    expect(before).toMatch(/^\+03:00 77 shop .*IGNORE_SPACE/)
    await releaseAfter(db, "SET @tenant = 'other', group_concat_max_len = 5")
    expect(await scalar(db.session(), state)).toBe(before)
  })

  describeReleasedState(() => cluster)

  describe('the option for the public key', () => {
    const withKey = (name: string) => ({ name, url: `${cluster.url(name)}?allowPublicKeyRetrieval=true` })
    const namedIn = (log: string[]) => log.filter(line => line.includes('public key')).map(line => line.split(' ')[0])
    const lacking = flavor === 'mysql' ? ['primary'] : []

    test('is missed on a MySQL server if another one has it', async () => {
      expect(namedIn((await opened({ replicas: [withKey(REPLICA)] })).log)).toEqual(lacking)
    })

    if (flavor === 'mysql') {
      test('is named in the error for a new user, whose first login needs it', async () => {
        await runAll(cluster, 'primary', "CREATE USER newcomer IDENTIFIED BY 'pw'", 'GRANT SELECT ON app.* TO newcomer')
        await cluster.caughtUp()
        const primary = Object.assign(new URL(cluster.url('primary')), { username: 'newcomer', password: 'pw' }).href
        await expect(opened({ primary, replicas: [] })).rejects.toThrow('for all servers, as in pool: { serverPublicKey }')
      })
    }

    test('is missed when a server that has it joins', async () => {
      const { db, log } = await alone()
      await db.addNode(withKey(REPLICA))
      await expect.poll(() => namedIn(log)).toEqual(lacking)
    })

    test.each([true, false])('is not missed if it is %s for all servers', async allowPublicKeyRetrieval => {
      expect(namedIn((await opened({ pool: { allowPublicKeyRetrieval } })).log)).toEqual([])
    })
  })

  test('a dry run does not advise deferBegin', async () => {
    const lines: string[] = []
    const { db } = await opened({ useReplicas: false, logger: { info: line => lines.push(line), warn() {} } })
    await db.session().transaction(async transaction => {
      for (let id = 0; id < 100; id++) await transaction.query(READ, [id])
    })
    await db.close()
    expect(lines.at(-1)).toContain('Declare those that only read as read-only.')
  })

  describeConnectionState(flavor, () => cluster)

  describe('Tidemark’s own machinery causes no outage', () => {
    test('without a connection for the monitor, the pool serves', async () => {
      const { db, log } = await opened({ monitor: { user: 'root', password: () => 'not the pa55word' } })
      const [author, id] = [db.session(), ++ids]
      await author.query('INSERT INTO t VALUES (?, 1)', [id])
      expect(await untilServedBy(author, REPLICA, READ, [id])).toEqual([1])
      expect(log.join()).toContain('does not let the monitor connect')
      expect(log.join()).not.toContain('pa55word')
    })

    test('a user with a single connection gets it from the monitor', async () => {
      const { db } = await alone({ pool: { connectionLimit: 2 }, ladder: [primary()] }, 'limited')
      const values = await Promise.all(Array.from({ length: 30 }, (_, i) => scalar(db.session(), 'SELECT ?', [i])))
      expect(values).toEqual(Array.from({ length: 30 }, (_, i) => i))
    })

    test('connections that the server ends cost no read, and none of the pool’s places', async () => {
      const { db } = await opened({ pool: { connectionLimit: 2 } }, 'modest')
      for (let round = 0; round < 10; round++) {
        const reads = Promise.all(Array.from({ length: 20 }, (_, i) => scalar(db.eventual, 'SELECT ?', [i])))
        const own = await cluster.query<{ id: number }>(
          REPLICA,
          "SELECT id FROM information_schema.PROCESSLIST WHERE user = 'modest'",
        )
        for (const row of own) await cluster.query(REPLICA, 'KILL ?', Object.values(row)).catch(() => {})
        expect(await reads).toEqual(Array.from({ length: 20 }, (_, i) => i))
      }
      expect(await untilServedBy(db.session(), REPLICA, 'SELECT 1')).toEqual([1])
    })

    test('close() does not wait for a reset that gets no answer', async () => {
      const proxy = await tcpProxy(portOf(cluster.url('primary')))
      onTestFinished(() => proxy.close())
      const { db } = await alone({ primary: withPort(cluster.url('primary'), proxy.port) })
      const RESET = Buffer.from([1, 0, 0, 0, 0x1f])
      proxy.onRequest = chunk => {
        proxy.deaf ||= chunk.equals(RESET)
      }
      await db.session().query('SELECT taint()')
      await until(() => proxy.deaf, 'the reset is sent')
      let isClosed = false
      void db.close().then(() => (isClosed = true))
      await until(() => isClosed, 'it is closed', PATIENCE_MS / 2)
    })

    test('a statement’s error is the caller’s answer, and no failure of the replica', async () => {
      const { db } = await opened()
      await cluster.caughtUp()
      const rerouted = await collected('tidemark:reroute', async () => {
        await expect(db.session().query('SELECT n FROM failing')).rejects.toMatchObject({ errno: 30001, sqlState: '45000' })
      })
      expect([rerouted, db.status().map(({ usable }) => usable)]).toEqual([[], [true, true]])
    })

    test('a read that the replica cannot serve goes on: after a migration, and behind a lock', async () => {
      const { db } = await opened()
      await pause()
      await cluster.query('primary', 'CREATE TABLE young AS SELECT 1 AS n')
      expect(await scalar(db.eventual, 'SELECT n FROM young')).toBe(1)
      await (await connectTo(REPLICA)).query('LOCK TABLES watched READ')
      const blocked = (await connectTo(REPLICA)).query('FLUSH LOCAL TABLES watched')
      blocked.catch(() => {})
      const waits = async () =>
        (await cluster.query(REPLICA, "SELECT 1 FROM information_schema.PROCESSLIST WHERE state LIKE 'Waiting for table%'"))
          .length > 0
      await until(waits, 'the table is closed to readers')
      const reader = db.session()
      await reader.query('SELECT id FROM watched')
      expect(reader.lastOutcome).toMatchObject({ node: 'primary', reroutes: 1 })
    })

    test.each([
      ['a signal', 'SELECT SLEEP(600)'],
      ['a signal, for a write', 'INSERT INTO later SELECT SLEEP(600) FROM t'],
      ['the driver’s time-out', 'SELECT SLEEP(601)'],
    ])('%s ends the statement on the server', async (how, sql) => {
      const { db } = await alone(ONE)
      const runs = async () =>
        (await cluster.query('primary', 'SELECT 1 FROM information_schema.PROCESSLIST WHERE info = ?', [sql])).length > 0
      const abort = new AbortController()
      const isTimed = how.includes('time-out')
      const failure = db
        .session()
        .query({ sql, ...(isTimed && { timeout: 300 }) }, [], { signal: abort.signal })
        .catch(error => error)
      if (!isTimed) await until(runs, 'it runs').then(() => abort.abort('enough'))
      expect(await failure).toEqual(isTimed ? expect.objectContaining({ code: 'PROTOCOL_SEQUENCE_TIMEOUT' }) : 'enough')
      await until(async () => !(await runs()), 'it has ended')
      expect(await scalar(db.session(), 'SELECT 1')).toBe(1)
    })
  })

  describe('the configuration is checked against the servers', () => {
    test('a replica with another database serves nothing', async () => {
      const { db } = await opened({ replicas: [cluster.url(REPLICA).replace(/app$/, 'other')] })
      await until(() => db.status()[1]!.problem?.includes('"other"') === true, 'it is refused')
      expect(await scalar(db.eventual, 'SELECT DATABASE()')).toBe('app')
    })

    test('the primary may be its own replica', async () => {
      const { db } = await opened({ replicas: [nodeOf(cluster, 'primary', 'modest').url] })
      expect([db.status().length, await scalar(db.eventual, 'SELECT 1')]).toEqual([1, 1])
    })

    test.each([undefined, 'modest'])('a replica that is not read-only is a replica, for the user %s', async user => {
      await cluster.query(REPLICA, 'SET GLOBAL read_only = OFF')
      onTestFinished(() => runAll(cluster, REPLICA, 'SET GLOBAL read_only = ON'))
      const { db } = await opened({}, user)
      const [author, id] = [db.session(), ++ids]
      await author.query('INSERT INTO t VALUES (?, 1)', [id])
      expect(await untilServedBy(author, REPLICA, READ, [id])).toEqual([1])
    })

    test('the application’s options for rows change nothing for Tidemark’s queries', async () => {
      const { db } = await opened({
        pool: { rowsAsArray: true, namedPlaceholders: true, typeCast: field => `=${field.string()}` },
      })
      const [author, id] = [db.session(), ++ids]
      await author.query('SELECT put(:id)', { id })
      expect(await untilServedBy(author, REPLICA, READ, [id])).toEqual(['=1'])
    })

    test('open() takes statements at once', async () => {
      await using db = Tidemark.open({ guarantee: 'read-your-writes', primary: cluster.url('primary'), secret: SECRET })
      const author = db.session()
      await author.query('INSERT INTO t VALUES (?, 1)', [++ids])
      expect([await scalar(author, READ, [ids]), author.history.uncertain]).toEqual([1, false])
    })
  })

  test('the canary reads its writes, even on a host with a long name', async () => {
    const hostname = vi.spyOn(os, 'hostname').mockReturnValue('h'.repeat(63))
    syncBuiltinESMExports()
    onTestFinished(() => {
      hostname.mockRestore()
      syncBuiltinESMExports()
    })

    const { db, log } = await opened()
    const paths = new Set<string>()
    const events = await collected('tidemark:canary', async () => {
      const canary = db.canary({ everyMs: 100, timeoutMs: PATIENCE_MS })
      await until(() => (db.stats().canary[`replica ${REPLICA}`]?.reads ?? 0) > 1, 'the canary has run')
      await canary.stop()
    })
    for (const { path, violated, failed } of events) if (!violated && failed === undefined) paths.add(path)
    expect([[...paths].sort(), log]).toEqual([['ladder', 'primary', `replica ${REPLICA}`], []])
  })

  test('with the store, a user’s other device reads their write', async () => {
    const config = { store: mysqlTokenStore(), storeTimeoutMs: PATIENCE_MS }
    const [one, two] = [await opened(config), await opened(config)]
    const phone = two.db.session(undefined, { user: 'ann' })
    await untilServedBy(phone, REPLICA, READ, [0])
    await pause()
    await one.db.session(undefined, { user: 'ann' }).query('INSERT INTO t VALUES (?, 1)', [++ids])
    expect(await scalar(two.db.session(phone.token(), { user: 'ann' }), READ, [ids])).toBe(1)
    expect([...one.log, ...two.log]).toEqual([])
  })

  test("the canary and the store work with sql_safe_updates, and the manual's SQL removes their tables", async () => {
    await runAll(cluster, 'primary', 'CREATE DATABASE careful', 'SET GLOBAL sql_safe_updates = ON')
    onTestFinished(async () => void (await cluster.query('primary', 'SET GLOBAL sql_safe_updates = OFF')))
    const admin = await connectTo('primary')
    await admin.query('USE careful')
    const rowsOf = async (sql: string) => (await admin.query(sql))[0]

    let store!: TokenStore
    const { db } = await alone({
      primary: Object.assign(new URL(cluster.url('primary')), { pathname: 'careful' }).href,
      store: query => (store = mysqlTokenStore({ maxUsers: 1 })(query)),
      storeTimeoutMs: PATIENCE_MS,
    })
    db.canary({ everyMs: 100, timeoutMs: PATIENCE_MS })
    await until(() => (db.stats().canary.primary?.reads ?? 0) > 0, 'the canary has run')

    for (const user of ['ann', 'bob', 'cy']) {
      await db.session(undefined, { user }).query('INSERT INTO app.t VALUES (?, 1)', [++ids])
    }
    await store.expire?.(Position.zero)
    expect(await rowsOf('SELECT 1 FROM tidemark_positions HAVING COUNT(DISTINCT user_key) > 1')).toEqual([])
    await expect.poll(() => rowsOf('SHOW TABLES')).toHaveLength(4)

    await db.close()
    await admin.query(REMOVAL.mysql)
    expect(await rowsOf('SHOW TABLES')).toEqual([])
  })

  describe('the token store', () => {
    let db: Tidemark
    let query: Parameters<ReturnType<typeof mysqlTokenStore>>[0]
    beforeAll(() => {
      const store: TidemarkConfig['store'] = given => {
        query = given
        return mysqlTokenStore()(given)
      }
      db = Tidemark.open({
        guarantee: 'read-your-writes',
        primary: cluster.url('primary'),
        secret: SECRET,
        store,
        pollTimeoutMs: PATIENCE_MS,
        logger: { warn() {} },
      })
    })
    afterAll(() => db.close())
    test('keeps a large maxUsers by counting a sample of the keys', async () => {
      const table = `positions_${++ids}`
      const storeFor = (maxUsers: number) => mysqlTokenStore({ table, maxUsers })(query)
      const count = async () => Number((await query(`SELECT COUNT(*) AS n FROM ${table}`, [])).rows[0]?.n)
      await storeFor(100_000).get('ann')
      // All these keys are in the sample, so they stand for 32 times as many users.
      const rows = Array.from({ length: 3_135 }, (_, i) => [`00${i}`, 'a', 1, -1, '', new Date()])
      await query(`INSERT INTO ${table} VALUES ?`, [rows])

      await storeFor(100_320).expire?.(Position.zero)
      expect(await count()).toBe(3_135)
      await storeFor(100_000).expire?.(Position.zero)
      expect(await count()).toBe(3_135 - 320)
    })
    describeTokenStore('mysqlTokenStore', {
      hasIncomplete: true,
      async open(options = {}) {
        const store = mysqlTokenStore({ table: `positions_${++ids}`, ...options })
        return [store(query), store(query)]
      },
    })
  })
})
