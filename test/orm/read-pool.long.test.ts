/** With `replication`, an ORM has two pools, so work on one of them may wait for work on the other. */

import { ConnectionAcquireTimeoutError, QueryTypes, Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { AttachedDatabase, AttachOptions } from '../../src/orm/attach/contract/options.ts'
import { attach as attachSequelize } from '../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../src/orm/typeorm/index.ts'
import { partsOf } from '../support/inside.ts'
import { describeEachEngine, expectOnReplica, inSession, newId, REPLICA, type Servers, WHERE } from './servers.ts'

type Work = () => Promise<unknown>

interface ReplicatedOrm {
  attach(options: AttachOptions): Promise<AttachedDatabase>
  read: Work
  write: Work
  /** Runs `work` beside an open transaction of that pool. */
  beside(pool: 'read' | 'write', work: Work): Promise<unknown>
}

const insert = () => `INSERT INTO notes VALUES (${newId()})`

async function withSequelize({ engine, login }: Servers, max: number, isReplicated = true): Promise<ReplicatedOrm> {
  const loginOf = (node?: string) => ({ ...login(node), username: login().user })
  const addresses = isReplicated ? { replication: { write: loginOf(), read: [loginOf(REPLICA)] } } : loginOf()
  const orm = new Sequelize({ dialect: engine, logging: false, pool: { max }, ...addresses })
  onTestFinished(() => orm.close())

  return {
    attach: options => attachSequelize(orm, options),
    read: () => orm.query(WHERE, { type: QueryTypes.SELECT }),
    write: () => orm.query(insert()),
    beside: (pool, work) => orm.transaction({ readOnly: pool === 'read' }, work),
  }
}

async function withTypeorm({ engine, cluster }: Servers, poolSize: number, isReplicated = true): Promise<ReplicatedOrm> {
  const master = { url: cluster.url('primary') }
  const addresses = isReplicated ? { replication: { master, slaves: [{ url: cluster.url(REPLICA) }] } } : master
  const orm = await new DataSource({ type: engine, poolSize, ...addresses }).initialize()
  onTestFinished(() => orm.destroy())

  return {
    attach: options => attachTypeorm(orm, options),
    read: () => orm.createQueryBuilder().select('node').from('here', 'here').getRawMany(),
    write: () => orm.query(insert()),
    beside(pool, work) {
      const runner = orm.createQueryRunner(pool === 'read' ? 'slave' : 'master')
      return runner.manager.transaction(work).finally(() => runner.release())
    },
  }
}

/** Starts more requests than a pool has connections, and resolves to the most transactions that were open at once. */
async function mostOpen(orm: ReplicatedOrm, request: (work: Work) => Promise<unknown>): Promise<number> {
  let [open, most] = [0, 0]
  const counting = (work: Work) => async () => {
    most = Math.max(most, ++open)
    await work()
    open--
  }

  for (const transaction of [
    () => orm.beside('write', counting(orm.read)),
    () => orm.beside('write', () => orm.beside('read', async () => {})),
    () => orm.beside('read', orm.write),
  ]) {
    await Promise.all(Array.from({ length: 6 }, () => request(transaction)))
  }
  return most
}

const sizesOf = (db: AttachedDatabase) => partsOf(db).core.nodes.map(({ node }) => node.connectionsFor())

describeEachEngine("an ORM's read pool", servers => {
  describe.each([
    ['Sequelize', withSequelize],
    ['TypeORM', withTypeorm],
  ])('%s', (_, create) => {
    test.for([
      ['sessions', 2, {}],
      ['sessions', 1, {}],
      ['a dry run', 2, { useReplicas: false }],
      ['latest', 2, { guarantee: 'latest' }],
    ] as const)('with %s and pools of %i, a transaction may wait for the other pool', async ([, max, options]) => {
      const orm = await create(servers, max)
      expect(await mostOpen(orm, work => work())).toBeLessThanOrEqual(max)

      const db = await orm.attach(servers.options({ ...options, replicas: undefined }))
      const asAuthor = (work: Work) => inSession(db, () => orm.write().then(work))
      const asJob = (work: Work) => db.background.run(work)

      expect(await mostOpen(orm, asAuthor)).toBeLessThanOrEqual(max)
      expect(await mostOpen(orm, asJob)).toBeLessThanOrEqual(max)
      expect(sizesOf(db)).toEqual([max + 1, max])
    })

    test('without replication, each pool keeps its size', async () => {
      const orm = await create(servers, 2, false)

      expect(sizesOf(await orm.attach(servers.options()))).toEqual([2, 2])
    })
  })

  if (servers.engine === 'postgres') {
    test('transactions that deferBegin has put on a replica leave a connection for reads there', async () => {
      const orm = await withSequelize(servers, 2)
      const db = await orm.attach(servers.options({ deferBegin: true }))

      await expectOnReplica(db, () => orm.beside('write', () => orm.beside('write', orm.read)))
    })
  }

  test("a patch of the pool's checkout that passes on only its callback keeps the two pools apart", async () => {
    const orm = await withSequelize(servers, 2)
    const db = await orm.attach(servers.options({ replicas: undefined, connectTimeoutMs: 5_000 }))
    const method = servers.engine === 'postgres' ? 'connect' : 'getConnection'
    const checkOut = db.pool[method].bind(db.pool)
    db.pool[method] = callback => checkOut(callback)

    expect(await mostOpen(orm, work => db.background.run(work))).toBeLessThanOrEqual(2)
  })

  test('with pools of 1, a read does not overtake a write', async () => {
    const orm = await withSequelize(servers, 1)
    const db = await orm.attach(servers.options())
    await expectOnReplica(db, orm.read)

    const [, rows] = await inSession(db, () => Promise.all([orm.write(), orm.read()]))

    expect(rows).toEqual([{ node: 'primary' }])
  })

  test('a write that waits for a full write pool times out, and leaves no slot taken', async () => {
    const orm = await withSequelize(servers, 2)
    const db = await orm.attach(servers.options({ connectTimeoutMs: 3_000 }))
    const whileFull = (work: Work) => inSession(db, () => orm.beside('write', () => orm.beside('write', work)))

    await expect(whileFull(orm.write)).rejects.toThrow(ConnectionAcquireTimeoutError)

    expect(await whileFull(orm.read)).toHaveLength(1)
  })
})
