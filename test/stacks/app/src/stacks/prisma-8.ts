import * as types from '@prisma/orm-postgres/adapter/column-types'
import { defineContract, postgres17, postgresDriver } from '@prisma/orm-postgres/contract-builder'
import postgres from '@prisma/orm-postgres/runtime'
import { tidemark } from 'tidemark/postgres'
import type { Library, Queries, Stack } from '../stack.js'

const contract = defineContract({ requiredCapabilities: [...postgres17, ...postgresDriver] }, ({ field, model }) => ({
  models: {
    Event: model('Event', {
      fields: {
        id: field.column(types.int4Column).id(),
        day: field.column(types.dateStringColumn).optional(),
        at: field.column(types.timestamptzJsDateColumn).optional(),
        wall: field.column(types.timestampStringColumn).optional(),
        price: field.column(types.numericStringColumn(30, 2)).optional(),
        big: field.column(types.int8BigIntColumn).optional(),
        tags: field.column(types.textColumn).many().optional(),
        days: field.column(types.dateStringColumn).many().optional(),
      },
    }).sql({ table: 'events' }),
  },
}))

const open = (url: string) => postgres({ contract, url })
type Client = ReturnType<typeof open>

const queriesOf = ({ orm }: Pick<Client, 'orm'>): Queries => ({
  find: id => orm.public.Event.first({ id }).then(row => (row === null ? [] : [row])),
  add: id => orm.public.Event.create({ id }),
})

const libraryOf = (prisma: Client): Library => ({
  ...queriesOf(prisma),
  transaction: work => prisma.transaction(transaction => work(queriesOf(transaction))),
})

export const withOwnPool: Stack['withOwnPool'] = async url => libraryOf(open(url))

export const byRecipe: Stack['byRecipe'] = async config => {
  const db = await tidemark(config)
  const prisma = postgres({ contract, pg: db.pool })
  return [db, libraryOf(prisma)]
}
