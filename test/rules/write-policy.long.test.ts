import { afterEach, expect, onTestFinished, test } from 'vitest'
import { appliedOn, type WritePolicy } from '../../src/index.ts'
import { PATIENCE_MS } from '../support/patience.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, type Exception, newId, REPLICA, Table } from './table/index.ts'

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
    'COMMIT',
    'SELECT amname FROM pg_am',
  ],
  mysql: [
    'SET @tenant = 1',
    'SELECT id FROM notes',
    'SELECT id FROM visits',
    "SELECT GET_LOCK('job', 0)",
    ...IN_TRANSACTION,
    'COMMIT',
  ],
}

const SHORT_WAIT = appliedOn('all', { timeoutMs: 100 })

const CODE = {
  postgres: ["CREATE FUNCTION visit() RETURNS int LANGUAGE sql AS 'INSERT INTO visits VALUES (1) RETURNING id'"],
  mysql: [
    'CREATE FUNCTION visit() RETURNS int DETERMINISTIC BEGIN INSERT INTO visits VALUES (1); RETURN 1; END',
    'CREATE TRIGGER doubling BEFORE INSERT ON visits FOR EACH ROW SET NEW.id = 2 * NEW.id',
  ],
}
const schema = engine => ['CREATE TABLE visits (id int)', ...CODE[engine], 'CREATE VIEW visiting AS SELECT visit() AS n']

describeRule('every write gets its write policy', { schema }, servers => {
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
    await using table = await Table.open(servers, { except, options: { writePolicy: SHORT_WAIT } })
    await servers.cluster.pause(REPLICA)

    await table.each(async cell => {
      const id = newId()
      await expect(cell.write(`INSERT INTO notes VALUES (${id})`)).rejects.toThrow('the write is committed')

      expect(await isOn('primary', id), 'the primary has the write').toBe(true)
    })
  })

  /** Pauses the replica, and checks out a client for a session with this policy. */
  async function openClient(writePolicy: WritePolicy) {
    const onlyOne: Exception = ({ path, mode }) => (path !== 'pool.query' || mode !== 'sessions') && 'the test has its own client'
    const table = await Table.open(servers, { except: onlyOne })
    onTestFinished(() => table[Symbol.asyncDispose]())
    const [cell] = table.cells
    await cell.untilOnReplica()

    const session = cell.application.db.session(undefined, { writePolicy })
    const client = await DRIVERS[servers.engine].checkOut(session.pool)
    onTestFinished(() => client.release())
    await servers.cluster.pause(REPLICA)
    return { session, client }
  }

  test('a statement that writes nothing gets no policy', async () => {
    // The policy's timeout also limits the wait for the catalog.
    const { session, client } = await openClient(appliedOn('all', { timeoutMs: PATIENCE_MS }))
    const write = session.query(`INSERT INTO notes VALUES (${newId()})`, [], { writePolicy: SHORT_WAIT })
    await expect(write).rejects.toThrow('the write is committed')

    for (const sql of WITHOUT_WRITES[servers.engine]) await expect(client.query(sql), sql).resolves.toBeDefined()
    expect(session.lastWrite).toMatchObject({ acknowledged: false })
  })

  test('neither a savepoint nor a view hides a write', async () => {
    const { client } = await openClient(SHORT_WAIT)

    for (const sql of ['BEGIN', `INSERT INTO notes VALUES (${newId()})`, 'SAVEPOINT a']) await client.query(sql)
    await expect(client.query('COMMIT')).rejects.toThrow('the write is committed')

    // Behind a pooler, a transaction does not wait for the catalog, so the view is still unknown.
    if (servers.engine === 'postgres') {
      for (const sql of ['BEGIN', 'SELECT n FROM visiting']) await client.query(sql)
      await expect(client.query('COMMIT')).rejects.toThrow('the write is committed')
    }
    await expect(client.query('SELECT n FROM visiting')).rejects.toThrow('the write is committed')
  })
})
