/** Prisma and MikroORM on MySQL and MariaDB, as docs/recipes/mysql.md sets them up, with a replica that gets no new writes. */
import { copyFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { startMysqlCluster } from '../../../src/testing/index.ts'
import { describeEachFlavor, MYSQL_START_MS } from '../../support/mysql-flavors.ts'
import type { InstalledExample } from '../install-example.ts'

const SCHEMA = [
  `CREATE TABLE photos (id int PRIMARY KEY AUTO_INCREMENT, title varchar(191) NOT NULL UNIQUE, views bigint NOT NULL DEFAULT 0,
    price decimal(30, 2), isPublic boolean NOT NULL DEFAULT false, tags json, thumbnail longblob)`,
  "INSERT INTO photos (title) VALUES ('old')",
  'CREATE TABLE albums (id int unsigned PRIMARY KEY AUTO_INCREMENT, title varchar(255) NOT NULL)',
]

export function testMysqlOrms(installed: () => InstalledExample): void {
  describeEachFlavor('ORMs', flavor => {
    let results: Record<'prisma' | 'mikroOrm', Record<string, unknown>>
    beforeAll(async () => {
      await using cluster = await startMysqlCluster({ flavor, replicas: 1 })
      for (const sql of SCHEMA) await cluster.query('primary', sql)
      await cluster.caughtUp()
      await cluster.pause('replica-1')
      const example = installed()
      await copyFile(join(import.meta.dirname, 'mysql-probe.mjs'), join(example.directory, 'mysql-probe.mjs'))
      const env = { TZ: 'Asia/Shanghai', PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url('replica-1') }
      results = JSON.parse(/^results: (.*)$/m.exec(await example.run(process.execPath, ['mysql-probe.mjs'], env))![1]!)
    }, MYSQL_START_MS)

    test('Prisma gets the results that it gets by its own driver, and others read from the replica', () => {
      const { columns, direct, through, others, prepared } = results.prisma
      expect(columns).toContain('takenAt')
      expect(through).toEqual(direct)
      expect(through).toMatchObject({ created: { views: '4611686018427387905n' }, updated: { count: 1 }, twice: 'P2002' })
      expect(others).toEqual([{ title: 'old' }])
      // The server does not answer the closing of a statement, so the last one of a connection may still count.
      // One more is Tidemark's list of views and triggers.
      expect(prepared).toBeLessThan(6)
    })

    test('MikroORM migrates, inspects and reads its write, and others read from the replica', () => {
      expect(results.mikroOrm).toEqual({
        planned: expect.stringContaining('add `note`'),
        left: expect.not.stringContaining('add'),
        own: 1,
        others: 0,
        noon: '2024-03-01 12:00:00.000',
      })
    })
  })
}
