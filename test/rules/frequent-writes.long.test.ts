import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { appliedOn } from '../../src/index.ts'
import { whilePaused } from '../support/replicas.ts'
import { CollectedLog } from '../support/statement-log.ts'
import { until } from '../support/until.ts'
import { type Client, DRIVERS } from './table/drivers.ts'
import { type Cell, describeRule, newId, REPLICA, Table, User } from './table/index.ts'
import { ORM_NAMES, type Orm, openOrm } from './table/orm-transactions.ts'
import { sendersOf } from './table/senders.ts'

/** The list has no values, so a statement is found by an alias. */
const insert = (alias: string) => `INSERT INTO notes SELECT ${newId()} AS ${alias} FROM (SELECT 'private') AS one`
const newAlias = () => `alias_${newId()}`

/** The whole list, with the alias in place of each text that has one. */
const listOf = (db: Tidemark) => db.frequentWrites().map(({ text, count }) => `${/ AS (\w+)/.exec(text)?.[1] ?? text} ${count}`)
const countOf = (db: Tidemark, alias: string) => db.frequentWrites().find(({ text }) => text.includes(` ${alias} `))?.count ?? 0

const warningsIn = (log: readonly string[]) => log.filter(line => line.includes('db.background.run() does not exempt'))

describeRule('db.frequentWrites() lists the statements that give sessions a position', {}, servers => {
  test('on each path, while the replica is current, and without values, exempt writes or failed ones', async () => {
    const except = ({ path }: Pick<Cell, 'path'>) => path === 'proxy' && 'the proxy has no database object'
    await using table = await Table.open(servers, { except })

    await table.each(async cell => {
      const { db } = cell.application
      const [often, exempt, failed] = [newAlias(), newAlias(), newAlias()]
      for (let n = 0; n < 3; n++) await cell.write(insert(often))
      await cell.request(({ write }) => db.background.run(() => write(insert(exempt))))
      await expect(cell.write(`${insert(failed)} WHERE no_column`)).rejects.toThrow()

      const hasSession = cell.mode !== 'outside a session'
      // A stream's rows arrive before its commit is recorded.
      await expect.poll(() => countOf(db, often)).toBe(hasSession ? 3 : 0)
      expect(countOf(db, exempt)).toBe(cell.path === 'session.query' ? 1 : 0)
      expect(countOf(db, failed)).toBe(0)
    })

    for (const { db, log } of table.applications) {
      expect(JSON.stringify(db.frequentWrites())).not.toContain('private')
      expect(warningsIn(log)).toEqual([])
    }
  })

  test.each(ORM_NAMES)('in the transactions of %s: once per commit, and not if rolled back', async name => {
    const orm = await openOrm(name, servers)
    onTestFinished(async () => void (await orm.close()))
    const undone = (outer: Orm, alias: string) =>
      expect(
        outer.transaction(inner => inner.query(insert(alias)).then(() => Promise.reject(new Error('undo')))),
      ).rejects.toThrow('undo')

    await orm.db.session().run(async () => {
      await orm.transaction(async transaction => {
        await transaction.query(insert('before_savepoint'))
        await undone(transaction, 'undone_part')
        await transaction.transaction(inner => inner.query(insert('released')))
        for (let n = 0; n < 3; n++) await transaction.query(insert('twice'))
      })
      await orm.transaction(transaction => transaction.query(insert('twice')))
      await undone(orm, 'undone_whole')
      await orm.db.background.run(() => orm.transaction(transaction => transaction.query(insert('exempt'))))
    })

    expect(listOf(orm.db)).toEqual(['twice 2', 'before_savepoint 1', 'released 1'])
  })

  /** One application of the library. */
  async function open(mode: Cell['mode'] = 'sessions', options: object = {}) {
    const except = (cell: Pick<Cell, 'path' | 'mode'>) => (cell.path !== 'client' || cell.mode !== mode) && 'one is enough'
    const table = await Table.open(servers, { except, options })
    onTestFinished(() => table[Symbol.asyncDispose]())

    const cell = table.cells[0]!
    await cell.untilOnReplica()
    return { cell, ...cell.application }
  }

  async function onClient(db: Tidemark, work: (query: Client['query']) => Promise<unknown>): Promise<void> {
    const client = await DRIVERS[servers.engine].checkOut(db.pool)
    await work(client.query).finally(client.release)
  }

  const inSession = (db: Tidemark, ...texts: string[]) =>
    db.session().run(() =>
      onClient(db, async query => {
        for (const text of texts) await query(text)
      }),
    )

  test('without the values behind a backslash, whose meaning depends on a setting, or behind a bare --', async () => {
    const { db } = await open()
    const [setting, value] =
      servers.engine === 'mysql'
        ? ["SET sql_mode = 'NO_BACKSLASH_ESCAPES'", String.raw`'C:\'`]
        : ['SET standard_conforming_strings = off', String.raw`'it\'s private, isn\'t it'`]
    const insertIf = (alias: string, left: string) => `${insert(alias)} WHERE ${left} <> 'private' AND '' = ''`

    await inSession(db, setting, insertIf('backslash', value))
    await inSession(db, `--\n${insertIf('dashes', "'two\nprivate lines'")}`)

    expect([countOf(db, 'backslash'), countOf(db, 'dashes')]).toEqual([1, 1])
    expect(JSON.stringify(db.frequentWrites())).not.toContain('private')
  })

  test('by how each transaction has ended', async () => {
    const { db } = await open()
    await inSession(db, 'BEGIN', insert('chained'), 'COMMIT AND CHAIN', insert('undone'), 'ROLLBACK AND CHAIN', 'COMMIT')
    await inSession(db, 'BEGIN', insert('abandoned'))
    await inSession(db, 'BEGIN', 'SAVEPOINT a', insert('undone'), 'ROLLBACK TO a', 'COMMIT')
    await inSession(db, 'BEGIN', 'SAVEPOINT b', 'COMMIT')
    await inSession(db, 'BEGIN', 'SELECT id FROM notes', 'COMMIT')
    expect(listOf(db)).toEqual(['chained 1', 'SAVEPOINT 1'])

    // An error fails the whole transaction only on PostgreSQL.
    for (const commit of ['COMMIT', 'COMMIT AND CHAIN']) {
      await db.session().run(() =>
        onClient(db, async query => {
          for (const text of ['BEGIN', insert('before_error'), 'SELECT no_column', commit]) await query(text).catch(() => {})
        }),
      )
    }
    expect(countOf(db, 'before_error')).toBe(servers.engine === 'mysql' ? 2 : 0)
  })

  test("also if the write policy fails, but not those of Tidemark's own sessions", async () => {
    const { db } = await open()
    const write = (alias: string) => DRIVERS[servers.engine].query(db.pool, insert(alias))

    await db.session(undefined, { quiet: true }).run(() => write('quiet'))
    await db.session().run(() => db.background.run(() => db.withOptions({ scope: 'notes' }, () => write('exempt'))))
    await whilePaused(servers.cluster, async () => {
      const writePolicy = appliedOn('all', { timeoutMs: 20 })
      await expect(db.session(undefined, { writePolicy }).run(() => write('unapplied'))).rejects.toThrow()
    })

    expect(listOf(db)).toEqual(['unapplied 1'])
  })

  test('with a read that may write, but not with one that merely waits for the catalog', async () => {
    const { db } = await open()
    const mayWrite = servers.engine === 'mysql' ? 'note_view' : 'notes FOR UPDATE'
    if (servers.engine === 'mysql') await inSession(db, 'CREATE VIEW note_view AS SELECT * FROM notes')

    await until(async () => {
      await inSession(db, insert('pins'), `SELECT id AS may_write FROM ${mayWrite}`)
      return countOf(db, 'may_write') > 0
    }, 'the read is listed')

    await until(async () => {
      const [table, before] = [newAlias(), countOf(db, 'migrated')]
      const session = db.session()
      await onClient(db, async query => {
        await query(`CREATE TABLE ${table} (id int)`)
        await session.run(() => query(`SELECT id AS migrated FROM ${servers.engine === 'mysql' ? 'notes' : table}`))
      })
      return session.changed && countOf(db, 'migrated') === before
    }, 'a read after a migration has given a position, and is not listed')

    // On MySQL, any read counts while the list of views is late.
    if (servers.engine === 'postgres') expect(countOf(db, 'migrated')).toBe(0)
  })

  describe("db.background.run() inside a session's transaction", () => {
    let log: CollectedLog
    beforeAll(() => {
      log = new CollectedLog()
    })
    afterAll(() => log[Symbol.dispose]())

    test('is listed, logged with its route, and warned of once', async () => {
      const except = ({ path, mode }: Pick<Cell, 'path' | 'mode'>) =>
        (path === 'proxy' || mode !== 'sessions') && 'it needs a session'
      await using table = await Table.open(servers, { except })

      for (const cell of table.cells) {
        for (const { name, db, transaction } of sendersOf(cell, servers.engine)) {
          if (transaction === undefined) continue
          const alias = newAlias()
          await cell.request(() => transaction(send => db.background.run(async () => send(insert(alias)))))

          expect(countOf(db, alias), name).toBe(1)
          expect((await log.lineWith(alias)).origin, name).toBe('GET /')
        }
      }

      for (const application of table.applications) {
        expect(warningsIn(application.log)).toEqual([expect.stringMatching(/INSERT INTO notes.*around the whole transaction/)])
        expect(application.log.join()).not.toContain('private')
      }
    })

    const exemptInside = (db: Tidemark, alias: string) =>
      onClient(db, async query => {
        await query('BEGIN')
        await db.background.run(() => query(insert(alias)))
        await query('COMMIT')
      })

    test('moves reads, unlike the two remedies, which are neither listed nor warned of', async () => {
      const { cell, db, log: warnings } = await open()
      const [around, outside, inside] = [newAlias(), newAlias(), newAlias()]
      const visit = { user: new User() }

      await cell.request(() => db.background.run(() => exemptInside(db, around)), visit)
      const onOtherConnection = async (query: Client['query']) => {
        await query('BEGIN')
        await db.background.run(() => DRIVERS[servers.engine].query(db.pool, insert(outside)))
        await query('COMMIT')
      }
      await cell.request(() => onClient(db, onOtherConnection), visit)

      expect([[...visit.user.cookies], listOf(db), warningsIn(warnings)]).toEqual([[], [], []])
      for (const alias of [around, outside]) expect((await log.lineWith(alias)).origin).toBe('-')

      await whilePaused(servers.cluster, async () => {
        await cell.request(() => exemptInside(db, inside), visit)
        expect(cell.nodeOf(await cell.read(cell.where, visit))).toBe('primary')
      })
      expect(listOf(db)).toEqual([`${inside} 1`])
      expect(warningsIn(warnings)).toHaveLength(1)
    })

    test('is not warned of with latest and no secret, where it moves no reads', async () => {
      const { cell, db, log: warnings } = await open('latest', { secret: undefined })
      await cell.request(() => exemptInside(db, 'inside'))

      expect([listOf(db), warningsIn(warnings)]).toEqual([['inside 1'], []])
    })

    if (servers.engine !== 'postgres') return

    test('also if the write moves a deferred transaction to the primary', async () => {
      const { cell, db, log: warnings } = await open('sessions', { deferBegin: true })
      let alias = ''

      await until(async () => {
        await servers.cluster.caughtUp()
        alias = newAlias()
        log.printed.length = 0
        await cell.request(() => exemptInside(db, alias))
        return log.lines[0]?.server.includes(REPLICA) === true
      }, 'the transaction has begun on the replica')

      expect((await log.lineWith(alias)).origin).toBe('GET /')
      expect([countOf(db, alias), warningsIn(warnings).length]).toEqual([1, 1])
    })
  })
})
