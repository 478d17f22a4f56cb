import type { ClientBase, CustomTypesConfig, PoolClient } from 'pg'
import { DataTypes, literal, Sequelize, type Transaction } from 'sequelize'
import { tidemark } from 'tidemark/postgres'
import type { Library, Queries, Stack } from '../stack.js'

function libraryOf(sequelize: Sequelize): Library {
  const { ARRAY, BIGINT, DATE, DATEONLY, DECIMAL, ENUM, INTEGER, RANGE, TEXT } = DataTypes
  const plain = { day: DATEONLY, at: DATE, wall: DATE, price: DECIMAL, big: BIGINT, tags: ARRAY(TEXT), days: ARRAY(DATEONLY) }
  const columns = { ...plain, seats: RANGE(INTEGER), tides: ARRAY(ENUM('low', 'high')) }
  const Event = sequelize.define('event', columns, { timestamps: false })
  const queriesIn = (transaction?: Transaction): Queries => ({
    find: async id => {
      const rows = await Event.findAll({ where: { id }, attributes: { include: [[literal('at::text'), 'local']] }, transaction })
      return rows.map(row => row.get())
    },
    add: id => Event.create({ id }, { transaction }),
  })
  return { ...queriesIn(), transaction: work => sequelize.transaction(transaction => work(queriesIn(transaction))) }
}

const open = (url: string) => new Sequelize(url, { logging: false })

export const withOwnPool: Stack['withOwnPool'] = async url => libraryOf(open(url))

export const byRecipe: Stack['byRecipe'] = async config => {
  const sequelize = open(config.primary as string)
  await sequelize.authenticate() // loads the types of your database
  const manager = sequelize.connectionManager
  const types = manager as unknown as CustomTypesConfig
  const onConnect = (client: ClientBase) => client.query("SET TIME ZONE INTERVAL '+00:00'")
  const db = await tidemark({ ...config, pool: { ...config.pool, types, onConnect } })

  Object.assign(manager, {
    getConnection: () => db.pool.connect(),
    releaseConnection: (client: PoolClient & { _invalid?: true }) => client.release(client._invalid),
    destroyConnection: (client: PoolClient) => client.release(true),
  })
  return [db, libraryOf(sequelize)]
}
