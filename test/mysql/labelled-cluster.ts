/** A primary and one replica, where `SELECT node FROM here` tells which of them has answered. */
import { createConnection } from 'mysql2/promise'
import { afterAll, afterEach, beforeAll } from 'vitest'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../src/engines/mysql/index.ts'
import { primary, replica } from '../../src/index.ts'
import { type Cluster, startMysqlCluster } from '../../src/testing/index.ts'
import type { MysqlFlavor } from '../../src/testing/mysql/flavors.ts'
import { MYSQL_START_MS } from '../support/mysql-flavors.ts'

export const WHERE = 'SELECT node FROM here'
export const REPLICA = 'replica-1'

/** Call it in a `describe`. After each test the databases are closed, and the replica catches up. */
export function useLabelledCluster(flavor: MysqlFlavor, schema: readonly string[]) {
  const opened: Tidemark[] = []
  const kit = {
    cluster: undefined as unknown as Cluster,
    async open(config: Partial<TidemarkConfig> = {}): Promise<Tidemark> {
      const db = await tidemark({
        nodes: ['primary', REPLICA].map(name => ({ name, url: kit.cluster.url(name) })),
        guarantee: 'read-your-writes',
        secret: 'a secret of the tests, long enough',
        ladder: [replica({ maxLagMs: 600_000 }), primary()],
        pollTimeoutMs: 20_000,
        connectTimeoutMs: 20_000,
        logger: { warn() {} },
        ...config,
      } as TidemarkConfig)
      opened.push(db)
      return db
    },
  }
  beforeAll(async () => {
    kit.cluster = await startMysqlCluster({ flavor, replicas: 1 })
    const admin = await createConnection(kit.cluster.url('primary'))
    const label = ['CREATE TABLE here (node varchar(9) PRIMARY KEY)', "INSERT INTO here VALUES ('replica')"]
    for (const sql of [...schema, ...label, 'SET sql_log_bin = 0', "UPDATE here SET node = 'primary'"]) await admin.query(sql)
    await admin.end()
    await kit.cluster.caughtUp()
  }, MYSQL_START_MS)
  afterEach(async () => {
    await Promise.all(opened.splice(0).map(db => db.close()))
    await kit.cluster.resume(REPLICA)
    await kit.cluster.caughtUp()
  })
  afterAll(() => kit.cluster?.close())
  return kit
}
