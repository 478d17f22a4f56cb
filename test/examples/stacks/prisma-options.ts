/** The rule of `test/rules/with-options.long.test.ts`, through Prisma's batches and transactions. */
import { copyFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { startCluster, startMysqlCluster } from '../../../src/testing/index.ts'
import { describeFlavor, MYSQL_START_MS } from '../../support/mysql-flavors.ts'
import type { InstalledExample } from '../install-example.ts'

const PROBE = 'prisma-options-probe.mjs'

/** In most stories, the first and the third statement have the option, and the second is their sibling. */
const EXPECTED = {
  latest: ['primary', 'replica', 'primary'],
  eventual: ['replica', 'primary', 'replica'],
  ladder: ['primary', 'replica', 'primary'],
  scope: ['replica', 'primary', 'replica'],
  writePolicy: ['is committed', 'done', 'is committed'],
  batchTransaction: ['is committed', 'done', 'is committed'],
  interactiveTransaction: ['is committed', 'done', 'is committed'],
  policyInTransaction: ['cannot take effect', 'done', 'cannot take effect'],
  scopesInTransaction: ['primary', 'primary', 'replica'],
  logged: { before_write: 'replica', in_transaction: 'primary', after_write: 'primary' },
  readsOfOneCall: 1,
}

export function testPrismaOptions(installed: () => InstalledExample): void {
  describe('withOptions through Prisma, on PostgreSQL', () => testOn('postgres', installed))
  describeFlavor('mysql', 'withOptions through Prisma', () => testOn('mysql', installed))
}

function testOn(engine: 'postgres' | 'mysql', installed: () => InstalledExample): void {
  let output: string
  let results: Record<string, unknown>

  beforeAll(async () => {
    await using cluster = await (engine === 'mysql' ? startMysqlCluster : startCluster)({ replicas: 1 })
    await cluster.query('primary', 'CREATE TABLE photos (id int PRIMARY KEY)')
    await cluster.caughtUp()
    await cluster.pause('replica-1')
    await cluster.query('primary', 'INSERT INTO photos VALUES (1)')

    const example = installed()
    await copyFile(join(import.meta.dirname, PROBE), join(example.directory, PROBE))
    const env = { ENGINE: engine, PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url('replica-1') }
    output = await example.run(process.execPath, [PROBE], { ...env, NODE_DEBUG: 'tidemark' })
    results = JSON.parse(/^results: (.*)$/m.exec(output)![1]!)
  }, MYSQL_START_MS)

  test.each(Object.entries(EXPECTED))('%s', (story, expected) => {
    expect(results[story]).toEqual(expected)
  })

  test('the statement log names the servers whose rows Prisma has returned', () => {
    const lines = [...output.matchAll(/^TIDEMARK \d+: - +(primary|replica).* SELECT id AS (\w+)/gm)]
    expect(Object.fromEntries(lines.map(([, server, alias]) => [alias, server]))).toEqual(results.logged)
  })
}
