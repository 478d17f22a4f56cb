/** A transaction holds a lock and reads beside it, while single statements of the write pool wait for that lock. */

import { QueryTypes, Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { expect, onTestFinished, test } from 'vitest'
import { tidemark as onMysql } from '../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../src/engines/postgres/index.ts'
import { attach as attachSequelize } from '../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../src/orm/typeorm/index.ts'
import { describeEachEngine, expectOnReplica, newId, REPLICA, type Servers, WHERE } from '../orm/servers.ts'
import { DRIVERS } from '../rules/table/drivers.ts'
import { settled } from '../support/failover.ts'
import { partsOf } from '../support/inside.ts'
import { lock, untilBlocked } from '../support/locks.ts'
import { until } from '../support/until.ts'

const MAX = 3
const UPDATE = 'UPDATE products SET views = views + 1'
const COUNT = 'SELECT views FROM products'

interface Application {
  readonly db: Tidemark
  read(): Promise<unknown>
  /** Sends one statement through the write pool. */
  write(sql: string): Promise<unknown>
}

async function withPools(servers: Servers, poolOf = (db: Tidemark): unknown => db.primary.pool): Promise<Application> {
  const { engine, cluster } = servers
  const tidemark = (engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
  const pool = engine === 'mysql' ? { connectionLimit: MAX } : { max: MAX }
  const db = await tidemark({ ...(servers.options() as object), primary: cluster.url('primary'), pool } as never)
  onTestFinished(() => db.close())

  const { query } = DRIVERS[engine]
  return { db, read: () => query(db.replica.pool, WHERE), write: sql => query(poolOf(db), sql) }
}

async function withClients(servers: Servers): Promise<Application> {
  const application = await withPools(servers)
  async function write(sql: string) {
    const client = await DRIVERS[servers.engine].checkOut(application.db.primary.pool)
    return client.query(sql).finally(client.release)
  }
  return { ...application, write }
}

async function withSequelize({ engine, login, options }: Servers): Promise<Application> {
  const loginOf = (node?: string) => ({ ...login(node), username: login().user })
  const replication = { write: loginOf(), read: [loginOf(REPLICA)] }
  const orm = new Sequelize({ dialect: engine, logging: false, pool: { max: MAX }, replication })
  onTestFinished(() => orm.close())

  return {
    db: await attachSequelize<Tidemark>(orm, options({ replicas: undefined })),
    read: () => orm.query(WHERE, { type: QueryTypes.SELECT }),
    write: sql => orm.query(sql, { useMaster: true }),
  }
}

/** Unlike Sequelize's own statements, these check out no client. */
async function besideSequelize(servers: Servers): Promise<Application> {
  const application = await withSequelize(servers)
  return { ...application, write: sql => DRIVERS[servers.engine].query(application.db.pool, sql) }
}

async function withTypeorm({ engine, cluster, options }: Servers): Promise<Application> {
  const replication = { master: { url: cluster.url('primary') }, slaves: [{ url: cluster.url(REPLICA) }] }
  const orm = await new DataSource({ type: engine, poolSize: MAX, replication }).initialize()
  onTestFinished(() => orm.destroy())

  function query(mode: 'master' | 'slave', sql: string) {
    const runner = orm.createQueryRunner(mode)
    return runner.query(sql).finally(() => runner.release())
  }
  const db = await attachTypeorm<Tidemark>(orm, options({ replicas: undefined }))
  return { db, read: () => query('slave', WHERE), write: sql => query('master', sql) }
}

describeEachEngine(
  'statements that wait for a lock',
  servers => {
    test.for([
      ['updates through db.primary.pool', withPools, UPDATE],
      ['reads through db.primary.pool', withPools, COUNT],
      ['reads of its clients', withClients, COUNT],
      ['updates through db.pool', (servers: Servers) => withPools(servers, db => db.pool), UPDATE],
      ["updates of Sequelize's replication", withSequelize, UPDATE],
      ["reads of Sequelize's replication", withSequelize, COUNT],
      ['updates through db.pool beside Sequelize', besideSequelize, UPDATE],
      ["updates of TypeORM's replication", withTypeorm, UPDATE],
      ["reads of TypeORM's replication", withTypeorm, COUNT],
    ] as const)("leave a connection for an author's read: %s", async ([, open, sql]) => {
      const { db, read, write } = await open(servers)
      await expectOnReplica(db, read)
      await db.session().run(() => write(sql))
      const author = db.session()
      await author.run(() => write(`INSERT INTO notes VALUES (${newId()})`))

      const unlock = await lock(servers, 'products')
      const blocked = Array.from({ length: 2 * MAX }, () => db.session().run(() => write(sql)))
      try {
        const [primary] = partsOf(db).core.nodes
        await untilBlocked(servers, [sql])
        await until(() => primary.waitingCount > 0, 'statements queue for a connection')

        expect(await settled(author.run(read), 'the read')).toEqual([{ node: 'primary' }])
      } finally {
        await unlock()
        await Promise.all(blocked)
      }
    })
  },
  () => ['CREATE TABLE products (views int)', 'INSERT INTO products VALUES (0)'],
)
