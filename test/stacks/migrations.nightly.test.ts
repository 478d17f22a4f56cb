/** The migrations and schema tools of each library leave the same tables and rows through Tidemark as on a plain pool. */
import { copyFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample } from '../examples/install-example.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { runSql } from '../support/objects-page.ts'

const FOLDER = join(import.meta.dirname, 'migrations')
const OLDER = ['MikroORM 6', "MikroORM 6's schema tools"]
const ON_BOTH = [
  ...['Knex', 'Knex without a transaction', 'Sequelize', 'TypeORM', 'Kysely', 'Drizzle', 'Lucid', 'Strapi'],
  ...['MikroORM 7', "MikroORM 7's schema tools", ...OLDER],
]

const apps: Record<string, InstalledExample> = {}

beforeAll(async () => {
  for (const versions of ['older', 'newer']) {
    apps[versions] = await installExample(join(FOLDER, versions))
    await copyFile(join(FOLDER, 'migrate.mjs'), join(apps[versions].directory, 'migrate.mjs'))
  }
}, INSTALL_TIMEOUT_MS)
afterAll(() => Promise.all(Object.values(apps).map(app => app.remove())))

function testTools(start: () => Promise<Cluster>, tools: readonly string[]): void {
  let cluster: Cluster
  let databases = 0

  beforeAll(async () => {
    cluster = await start()
    return () => cluster.close()
  }, MYSQL_START_MS)

  async function migrate(tool: string, nodes: readonly string[]) {
    const database = `app${++databases}`
    await cluster.query('primary', `CREATE DATABASE ${database}`)
    await cluster.caughtUp()
    const urls = nodes.map(node => cluster.url(node).replace(/[^/]*$/, database))
    await apps[OLDER.includes(tool) ? 'older' : 'newer']!.run(process.execPath, ['migrate.mjs', tool, ...urls])

    const isMysql = urls[0]!.startsWith('mysql')
    const schema = isMysql ? database : 'public'
    const query = (text: string) => (isMysql ? cluster.query('primary', text) : runSql(urls[0]!, text))
    return {
      tables: await query(`SELECT table_name FROM information_schema.tables WHERE table_schema = '${schema}' ORDER BY 1`),
      parents: await query(`SELECT id FROM ${schema}.parents`),
      children: await query(`SELECT id FROM ${schema}.children`),
    }
  }

  test.for(tools)('%s', async tool => {
    const expected = await migrate(tool, ['primary'])
    expect([expected.parents.length, expected.children.length]).toEqual([0, 1])
    expect(await migrate(tool, ['primary', 'replica-1'])).toEqual(expected)
  })
}

describe('migrations, on PostgreSQL', () =>
  testTools(() => startCluster({ replicas: 1 }), [...ON_BOTH, 'node-pg-migrate', 'postgres-migrations', 'Postgrator']))
describeFlavor('mysql', 'migrations', () =>
  testTools(() => startMysqlCluster({ flavor: 'mysql', replicas: 1 }), [...ON_BOTH, 'drizzle-seed']),
)
