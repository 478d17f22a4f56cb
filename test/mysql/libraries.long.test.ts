/** ORMs and query builders work on `db.pool` as they are. */
import knex from 'knex'
import { Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { expect, test } from 'vitest'
import { asDriver } from '../../src/engines/mysql/index.ts'
import { describeEachFlavor } from '../support/mysql-flavors.ts'
import { REPLICA, useLabelledCluster } from './labelled-cluster.ts'
import { LIBRARIES } from './libraries.ts'

describeEachFlavor('libraries', flavor => {
  const kit = useLabelledCluster(flavor, [
    'CREATE TABLE photos (id int PRIMARY KEY AUTO_INCREMENT, title varchar(80))',
    'CREATE TABLE slow (id int)',
    'INSERT INTO slow VALUES (1)',
    'CREATE TABLE parent (id int PRIMARY KEY)',
    'CREATE TABLE child (id int, FOREIGN KEY (id) REFERENCES parent (id) ON DELETE CASCADE)',
  ])

  test.each(Object.entries(LIBRARIES))('%s reads its own writes, and everything else from the replica', async (name, open) => {
    const db = await kit.open({ pool: { flags: name === 'Sequelize' ? ['-FOUND_ROWS'] : [] } })
    const library = await open(db.pool, flavor)
    await kit.cluster.pause(REPLICA)

    const writes = [library.add, library.addInTransaction].flatMap(write => [write, write, write, write])
    const counts = writes.map(async (write, user) => {
      const title = `${name}'s photo ${user}`
      const own = await db.session().run(() => write(title).then(() => library.find(title)))
      return [own.length, (await db.session().run(() => library.find(title))).length]
    })
    expect(await Promise.all(counts)).toEqual(writes.map(() => [1, 0]))

    await expect(db.session().run(() => library.addInTransaction('undone', true))).rejects.toThrow('given up')
    expect(await library.find('undone')).toEqual([])
    for (const [form, place] of Object.entries(library.places)) {
      expect(await db.session().run(place), form).toEqual([{ node: 'replica' }])
    }
    await library.close()
  })

  test.each(Object.entries(LIBRARIES))(
    '%s migrates and inspects a schema, while the replica has the old one',
    async (name, open) => {
      const log: string[] = []
      const db = await kit.open({
        pool: { flags: name === 'Sequelize' ? ['-FOUND_ROWS'] : [] },
        logger: { warn: line => log.push(line) },
      })
      const [library, table] = [await open(db.pool, flavor), `of_${name.toLowerCase()}`]
      await kit.cluster.query('primary', `CREATE TABLE ${table} (id int PRIMARY KEY)`)
      await kit.cluster.caughtUp()
      await kit.cluster.pause(REPLICA)
      expect((await db.session().run(() => library.migrate(table))).sort()).toEqual(['id', 'note'])
      expect(log.filter(line => line.includes('Tidemark has'))).toEqual([])
      await library.close()
    },
  )

  test.each([
    ['with a checkout for each statement', { maxUses: 1 }],
    ['on a pool of one connection', { max: 1 }],
  ])('a SET of Sequelize lasts %s', async (_, pool) => {
    const db = await kit.open({ pool: { flags: ['-FOUND_ROWS'] } })
    const options = { dialect: 'mysql', database: 'app', dialectModule: asDriver(db.pool), keepDefaultTimezone: true } as const
    const orm = new Sequelize({ ...options, pool, logging: false })
    const filled = ['DELETE FROM child', 'INSERT INTO parent VALUES (1)', 'INSERT INTO child VALUES (1)']
    for (const sql of [...filled, 'SET foreign_key_checks = 0', 'DELETE FROM parent', 'SET foreign_key_checks = 1'])
      await orm.query(sql)
    await orm.close()
    expect(await kit.cluster.query('primary', 'SELECT * FROM child')).toHaveLength(1)
  })

  test.each([
    ['read', REPLICA, 'SELECT id FROM slow WHERE sleep(100) = 0'],
    ['write', 'primary', 'UPDATE slow SET id = id + 1 + sleep(100)'],
  ])("Knex's recipe cancels a %s at its time-out", async (_, node, sql) => {
    const db = await kit.open()
    const orm = knex({ client: 'mysql2', connectionPool: db.session().pool as never })
    const running = () => kit.cluster.query(node, 'SELECT 1 FROM information_schema.processlist WHERE info = ?', [sql])
    const cancel = ({ threadId }: { threadId: number }) => db.pool.promise().query('KILL QUERY ?', [threadId])
    // On a busy machine the time-out may come before the statement.
    const whenRunning = (connection: never) =>
      expect
        .poll(running)
        .toHaveLength(1)
        .then(() => cancel(connection))
    Object.assign(orm.client, { cancelQuery: whenRunning })
    await expect(orm.raw(sql).timeout(50, { cancel: true })).rejects.toThrow('Defined query timeout')
    await expect.poll(running).toEqual([])
    expect(await kit.cluster.query('primary', 'SELECT id FROM slow')).toEqual([{ id: 1 }])
  })

  test("a library's options for rows count for its statements alone, and those for the login are checked", async () => {
    const db = await kit.open({ pool: { connectionLimit: 1 } })
    const options = { type: flavor, database: 'app', driver: asDriver(db.pool) }
    const orm = await new DataSource(options).initialize()
    const sql = 'SELECT CAST(1 AS SIGNED) + 9007199254740992 AS big'
    expect(await orm.query(sql)).toEqual([{ big: '9007199254740993' }])
    await orm.destroy()
    expect((await db.pool.promise().query(sql))[0]).toEqual([{ big: 9007199254740992 }])
    await expect(new DataSource({ ...options, multipleStatements: true }).initialize()).rejects.toThrow(
      'pool: { multipleStatements: true }',
    )
  })
})
