/** What the stacks of Sequelize share. */
import { DataTypes, literal, type Options, Sequelize, type Transaction } from 'sequelize'
import type { Library, Queries } from './stack.js'

const { ARRAY, BIGINT, DATE, DATEONLY, DECIMAL, ENUM, INTEGER, RANGE, TEXT } = DataTypes

export const open = (url: string, options?: Options) => new Sequelize(url, { logging: false, ...options })

export function libraryOf(sequelize: Sequelize): Library {
  const common = { day: DATEONLY, at: DATE, wall: DATE, price: DECIMAL, big: BIGINT }
  const ofPostgres = { tags: ARRAY(TEXT), days: ARRAY(DATEONLY), seats: RANGE(INTEGER), tides: ARRAY(ENUM('low', 'high')) }
  const columns = { ...common, ...(sequelize.getDialect() === 'mysql' ? { tags: DataTypes.JSON } : ofPostgres) }
  const Event = sequelize.define('event', columns, { timestamps: false })
  const localTime = literal("concat(at, '')")

  const queriesIn = (transaction?: Transaction): Queries => ({
    find: async id => {
      const rows = await Event.findAll({ where: { id }, attributes: { include: [[localTime, 'local']] }, transaction })
      return rows.map(row => row.get())
    },
    add: id => Event.create({ id }, { transaction }),
  })
  return { ...queriesIn(), transaction: work => sequelize.transaction(transaction => work(queriesIn(transaction))) }
}
