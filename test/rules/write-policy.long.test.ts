import { afterEach, expect, test } from 'vitest'
import { appliedOn } from '../../src/index.js'
import { DRIVERS } from './table/drivers.js'
import { describeRule, type Exception, newId, REPLICA, Table } from './table/index.js'

const except: Exception = ({ path }) => path === 'proxy' && 'the proxy has no write policies'

const IN_TRANSACTION = ['BEGIN', 'SAVEPOINT a', '/* tidemark: primary */ SELECT id FROM notes', 'RELEASE SAVEPOINT a']
const WITHOUT_WRITES = {
  postgres: [
    "SET app.tenant = 'ann'",
    'SELECT id FROM notes',
    "SELECT set_config('app.tenant', '', false)",
    ...IN_TRANSACTION,
    "SELECT pg_advisory_xact_lock(hashtext('job'))",
    'DECLARE c CURSOR FOR SELECT 1',
    'FETCH c',
    'SELECT amname FROM pg_am',
    'COMMIT',
  ],
  mysql: ['SET @tenant = 1', 'SELECT id FROM notes', "SELECT GET_LOCK('job', 0)", ...IN_TRANSACTION, 'COMMIT'],
}

describeRule('every write gets its write policy', {}, servers => {
  const isOn = async (node: string, id: number) =>
    (await servers.cluster.query(node, `SELECT id FROM notes WHERE id = ${id}`)).length === 1

  afterEach(async () => {
    await servers.cluster.resume(REPLICA)
    await servers.cluster.lag(REPLICA, 0)
  })

  test('a write returns only when the replica has it', async () => {
    await using table = await Table.open(servers, { except, options: { writePolicy: appliedOn('all', { timeoutMs: 60_000 }) } })
    await servers.cluster.lag(REPLICA, 3_000)

    await table.each(async cell => {
      const id = newId()
      await cell.write(`INSERT INTO notes VALUES (${id})`)

      expect(await isOn(REPLICA, id), 'the replica has the write').toBe(true)
    })
  })

  test('a write that the replica does not get in time fails, and stays committed', async () => {
    await using table = await Table.open(servers, { except, options: { writePolicy: appliedOn('all', { timeoutMs: 100 }) } })
    await servers.cluster.pause(REPLICA)

    await table.each(async cell => {
      const id = newId()
      await expect(cell.write(`INSERT INTO notes VALUES (${id})`)).rejects.toThrow('the write is committed')

      expect(await isOn('primary', id), 'the primary has the write').toBe(true)
    })
  })

  test('a statement that writes nothing gets no policy, and hides no write', async () => {
    const onlyOne: Exception = ({ path, mode }) => (path !== 'pool.query' || mode !== 'sessions') && 'the test has its own client'
    await using table = await Table.open(servers, { except: onlyOne })
    const [cell] = table.cells
    await cell.untilOnReplica()

    const session = cell.application.db.session(undefined, { writePolicy: appliedOn('all', { timeoutMs: 100 }) })
    const client = await DRIVERS[servers.engine].checkOut(session.pool)
    await servers.cluster.pause(REPLICA)

    try {
      for (const sql of ['BEGIN', `INSERT INTO notes VALUES (${newId()})`, 'SAVEPOINT a']) await client.query(sql)
      await expect(client.query('COMMIT')).rejects.toThrow('the write is committed')

      for (const sql of WITHOUT_WRITES[servers.engine]) await expect(client.query(sql), sql).resolves.toBeDefined()
      expect(session.lastWrite).toMatchObject({ acknowledged: false })
    } finally {
      client.release()
    }
  })
})
