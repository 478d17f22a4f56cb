import pgPromise, { type IBaseProtocol } from 'pg-promise'
import { tidemark } from 'tidemark/postgres'
import { DATE_OID, type Library, type Stack } from '../stack.js'

const libraryOf = (orm: IBaseProtocol<unknown>): Library => ({
  find: id => orm.any('select *, shop_name() from events where id = $1', [id]),
  add: id => orm.none('insert into events (id) values ($1)', [id]),
  transaction: work => orm.tx(transaction => work(libraryOf(transaction))),
})

pgPromise().pg.types.setTypeParser(DATE_OID, text => text)

export const withOwnPool: Stack['withOwnPool'] = async url => libraryOf(pgPromise({ schema: ['shop', 'public'] })(url))

export const byRecipe: Stack['byRecipe'] = async config => {
  const pgp = pgPromise()
  const pool = { options: '-c search_path=shop,public' }
  const db = await tidemark({ ...config, pool })
  function Pool() {
    return db.pool
  }
  Object.assign(pgp, { pg: { ...pgp.pg, Pool } })
  const orm = pgp(config.primary as string)
  return [db, libraryOf(orm)]
}
