/** The option `keepRouting`. `test/rules/two-pools` has the routing of its two pools. */
import knex from 'knex'
import { QueryTypes, Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { describe, expect, onTestFinished, test } from 'vitest'
import { attach as attachKnex } from '../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../src/orm/typeorm/index.ts'
import { portOf } from '../support/database.ts'
import { describeEachEngine, inSession, newId, REPLICA, WHERE } from './servers.ts'

const NO_REPLICATION = 'would never use the replicas'

describeEachEngine('keepRouting', servers => {
  const { engine } = servers
  const options = (more: object = {}) => servers.options({ replicas: undefined, keepRouting: true, ...more })
  const loginOf = (node?: string) => ({ ...servers.login(node), username: servers.login().user })

  function newSequelize(config: object = { replication: { write: loginOf(), read: [loginOf(REPLICA)] } }): Sequelize {
    const orm = new Sequelize({ dialect: engine, logging: false, pool: { max: 2 }, ...config })
    onTestFinished(() => orm.close())
    return orm
  }

  function newDataSource(config: object = { replication: { master: loginOf(), slaves: [loginOf(REPLICA)] } }): DataSource {
    const orm = new DataSource({ type: engine, ...config })
    onTestFinished(async () => void (orm.isInitialized && (await orm.destroy())))
    return orm
  }

  const select = (orm: DataSource) => orm.createQueryBuilder().select('node').from('here', 'here').getRawMany()

  test('without a replica, each ORM starts and uses the primary', async () => {
    const sequelize = newSequelize(loginOf())
    const [plain, withoutSlaves] = [newDataSource(loginOf()), newDataSource({ replication: { master: loginOf(), slaves: [] } })]
    const builder = knex({ client: engine === 'mysql' ? 'mysql2' : 'pg', connection: servers.login() })
    onTestFinished(() => builder.destroy())

    await attachSequelize(sequelize, options())
    await attachTypeorm(plain, options({ replicas: [undefined, ''] }))
    await attachTypeorm(withoutSlaves, options({ replicas: [{ balanced: true }] }))
    await attachKnex(builder, options({ replicas: servers.cluster.url('primary') }))

    const answers = [
      await sequelize.query(WHERE, { type: QueryTypes.SELECT }),
      await select(await plain.initialize()),
      await select(await withoutSlaves.initialize()),
      await builder('here'),
    ]
    expect(answers.flat()).toEqual(Array(4).fill({ node: 'primary' }))
  })

  test('it is refused with replicas that the ORM would never use, and the ORM keeps its pool', async () => {
    const withReplicas = servers.options({ keepRouting: true })
    const sequelize = newSequelize(loginOf())
    const builder = knex({ client: engine === 'mysql' ? 'mysql2' : 'pg', connection: servers.login() })
    onTestFinished(() => builder.destroy())

    await expect(attachSequelize(sequelize, withReplicas)).rejects.toThrow(NO_REPLICATION)
    await expect(attachTypeorm(newDataSource(loginOf()), withReplicas)).rejects.toThrow(NO_REPLICATION)
    await expect(attachKnex(builder, withReplicas)).rejects.toThrow(NO_REPLICATION)
    await expect(attachSequelize(sequelize, options({ keepRouting: 'yes' }))).rejects.toThrow(/keepRouting must be/)

    expect(await sequelize.query(WHERE, { type: QueryTypes.SELECT })).toEqual([{ node: 'primary' }])
  })

  test("Sequelize's reads beside their own transactions cannot exhaust the pools", async () => {
    const orm = newSequelize()
    const db = await attachSequelize(orm, options())
    const read = () => orm.query(WHERE, { type: QueryTypes.SELECT })
    const order = () => orm.query(`INSERT INTO notes VALUES (${newId()})`).then(() => orm.transaction(read))

    const answers = await Promise.all(Array.from({ length: 6 }, () => inSession(db, order)))

    expect(answers.flat()).toEqual(Array(6).fill({ node: 'primary' }))
  })

  describe('TypeORM', () => {
    test('a query builder reads from the replica and a raw query from the primary, also after a reconnect', async () => {
      const orm = newDataSource()
      await attachTypeorm(orm, options())

      for (let round = 0; round < 2; round++) {
        await orm.initialize()
        await expect.poll(() => select(orm)).toEqual([{ node: 'replica' }])
        expect(await orm.query(WHERE)).toEqual([{ node: 'primary' }])
        await orm.destroy()
      }

      await expect(attachTypeorm(orm, options({ keepRouting: false }))).rejects.toThrow('keepRouting must stay as it was')
    })

    test("each pool's listeners hear its own connections, and nothing is logged", async () => {
      const orm = await newDataSource().initialize()
      const { master, slaves, poolCluster } = orm.driver as never as Record<string, never>
      const pools = engine === 'mysql' ? ['MASTER', 'SLAVE0'].map(name => poolCluster._nodes[name].pool) : [master, slaves[0]]
      const heard = pools.map(pool => {
        const ports = new Set()
        pool.on(engine === 'mysql' ? 'connection' : 'connect', client => ports.add(client.port ?? client.config.port))
        return ports
      })

      const log: string[] = []
      await attachTypeorm(orm, options({ logger: { warn: (line: string) => log.push(line) } }))
      await expect.poll(() => select(orm)).toEqual([{ node: 'replica' }])

      const [ofPrimary, ofReplica] = ['primary', REPLICA].map(node => portOf(servers.cluster.url(node)))
      expect(heard).toEqual([new Set([ofPrimary]), new Set([ofPrimary, ofReplica])])
      expect(log.filter(line => line.includes('replication'))).toEqual([])
    })
  })
})
