/** Ways from a read pool's temporary tables to real ones: names that look temporary, and views that write. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../src/engines/mysql/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { PATIENCE_MS, runAll } from './open-database.ts'

const SCHEMA = [
  ...['notes', 'notes1'].map(name => `CREATE TABLE ${name} (id int) ENGINE = MyISAM`),
  'CREATE TABLE merged (id int) ENGINE = MERGE UNION = (notes)',
  'CREATE TABLE visits (id int)',
  'CREATE FUNCTION visit() RETURNS int DETERMINISTIC BEGIN INSERT INTO visits VALUES (1); RETURN 1; END',
  'CREATE FUNCTION count_visits() RETURNS int DETERMINISTIC RETURN (SELECT COUNT(*) FROM visits)',
  'CREATE VIEW visiting AS SELECT visit() AS id',
  'CREATE VIEW Nested AS SELECT id FROM visiting',
  'CREATE VIEW counting AS SELECT count_visits() AS id',
  'CREATE DATABASE other',
  'CREATE VIEW other.counting AS SELECT app.visit() AS id',
]
const CREATE = 'CREATE TEMPORARY TABLE own (id int)'
const READ_ONLY = /read.only/i

describeEachFlavor("the read pool's temporary tables", flavor => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 0 })
    await runAll(cluster, 'primary', ...SCHEMA)
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  async function checkOut() {
    const patient = { pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS }
    const db = await tidemark({ primary: cluster.url('primary'), ...patient, logger: { warn() {} } })
    const connection = await db.replica.pool.promise().getConnection()
    onTestFinished(() => {
      connection.release()
      return db.close()
    })
    return connection
  }

  if (flavor === 'mariadb') {
    test.for(['TRUNCATE notes', 'DELETE FROM notes'])('%s is refused after a failed replacement dropped one', async write => {
      const connection = await checkOut()
      const replacement = 'CREATE OR REPLACE TEMPORARY TABLE notes (id int PRIMARY KEY) SELECT 1 AS id UNION ALL SELECT 1'
      await runInTurn(connection, 'BEGIN', 'CREATE TEMPORARY TABLE notes (id int)', 'DELETE FROM notes')

      await expect(connection.query(replacement)).rejects.toThrow('Duplicate')
      await expect(connection.query(write)).rejects.toThrow(READ_ONLY)
    })
  }

  test('a value that ends a name does not make another table count as temporary', async () => {
    const connection = await checkOut()
    await connection.query('CREATE TEMPORARY TABLE notes? (id int)', [2])
    await expect(connection.query('TRUNCATE notes')).rejects.toThrow(READ_ONLY)

    await connection.query('CREATE TEMPORARY TABLE notes (id int)')
    await expect(connection.query('ALTER TABLE notes? ADD n int', [1])).rejects.toThrow(READ_ONLY)
  })

  test.for(['TRUNCATE copied', 'DELETE FROM copied'])('%s is refused for a copy of a MERGE table', async write => {
    const connection = await checkOut()
    await runInTurn(connection, 'BEGIN', 'CREATE TEMPORARY TABLE copied LIKE merged')

    await expect(connection.query(write)).rejects.toThrow(READ_ONLY)
  })

  test.for(['BEGIN', 'SET autocommit = 0'])('after %s and a temporary table, no view writes', async begin => {
    const connection = await checkOut()
    await runInTurn(connection, begin, `${CREATE} SELECT id FROM visits`)

    const writes = [
      () => connection.query('SELECT id FROM visiting'),
      () => connection.query('SELECT id FROM Nested'),
      () => connection.query('SELECT id FROM other.counting'),
      () => connection.query('SELECT id FROM ??', ['visiting']),
      () => connection.execute('SELECT id FROM visiting WHERE id = ?', [1]),
      () => connection.query('SET @id = (SELECT id FROM visiting)'),
      () => connection.query('INSERT INTO own SELECT id FROM visiting'),
      () => connection.query('CALL anything()'),
      () => connection.query("PREPARE visits FROM 'SELECT id FROM visiting'"),
    ]
    for (const write of writes) await expect(write(), String(write)).rejects.toThrow(READ_ONLY)

    await runInTurn(connection, 'DESCRIBE visiting', 'INSERT INTO own SELECT id FROM counting')
    expect((await connection.query('SELECT id FROM own'))[0]).toEqual([{ id: 0 }])
  })

  test('only a view that does not write can fill a new temporary table', async () => {
    const connection = await checkOut()

    await expect(connection.query(`${CREATE} SELECT id FROM visiting`)).rejects.toThrow('the view visiting')
    await connection.query(`${CREATE} SELECT id FROM counting`)
    expect((await connection.query('SELECT id FROM own'))[0]).toEqual([{ id: 0 }])
  })
})

async function runInTurn(connection: { query(sql: string): Promise<unknown> }, ...texts: string[]): Promise<void> {
  for (const text of texts) await connection.query(text)
}
