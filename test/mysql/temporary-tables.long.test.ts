/** Names that look like those of a read pool's temporary tables, but lead to real ones. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { tidemark } from '../../src/engines/mysql/index.js'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.js'
import { describeEachFlavor, MYSQL_START_MS } from '../support/mysql-flavors.js'
import { PATIENCE_MS, runAll } from './open-database.js'

const SCHEMA = [
  ...['notes', 'notes1'].map(name => `CREATE TABLE ${name} (id int) ENGINE = MyISAM`),
  'CREATE TABLE merged (id int) ENGINE = MERGE UNION = (notes)',
]
const READ_ONLY = /read.only/i

describeEachFlavor("the read pool's temporary tables", flavor => {
  let cluster: Cluster
  beforeAll(async () => {
    cluster = await startMysqlCluster({ flavor, replicas: 0 })
    await runAll(cluster, 'primary', ...SCHEMA)
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  async function checkOut() {
    const db = await tidemark({ primary: cluster.url('primary'), pollTimeoutMs: PATIENCE_MS, logger: { warn() {} } })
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
})

async function runInTurn(connection: { query(sql: string): Promise<unknown> }, ...texts: string[]): Promise<void> {
  for (const text of texts) await connection.query(text)
}
