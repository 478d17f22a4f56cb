/** What all versions of Knex share. */
import { callbackify } from 'node:util'
import type { Knex } from 'knex'
import type { Connection } from 'mysql2'
import { attach } from 'tidemark/knex'
import type { Tidemark, TidemarkConfig } from 'tidemark/postgres'
import { type Library, LOCAL_TIME, onConnect, type Stack } from './stack.js'

export const afterCreate = callbackify(onConnect)

export function libraryOf(orm: Knex): Library {
  const fromSetup = orm.client.driverName === 'pg' ? `${LOCAL_TIME}, shop_name()` : 'concat(at) as local'
  return {
    find: id => orm('events').select('*', orm.raw(fromSetup)).where({ id }),
    add: id => orm('events').insert({ id }),
    transaction: work => orm.transaction(transaction => work(libraryOf(transaction))),
  }
}

function configOf(url: string): object {
  if (!url.startsWith('mysql')) return { client: 'pg', connection: url, searchPath: ['shop', 'public'], pool: { afterCreate } }

  const setZone = (connection: Connection, done: () => void) => connection.query("SET time_zone = '+09:00'", done)
  return {
    client: 'mysql2',
    connection: { uri: url, timezone: '+09:00', supportBigNumbers: true },
    pool: { afterCreate: setZone },
  }
}

const byAdapter = (orm: Knex, { primary: _, ...options }: TidemarkConfig) => attach<Tidemark>(orm, options)

/** `knex` may be of any version. */
export function knexStack(knex: (config: object) => unknown, adopt = byAdapter): Stack {
  const open = (url: string) => knex(configOf(url)) as Knex
  return {
    withOwnPool: async url => libraryOf(open(url)),
    async byRecipe(config) {
      const orm = open(config.primary as string)
      const db = await adopt(orm, config)
      // Knex releases the client of a stream twice. The second time must not end the process.
      await orm('events').stream().toArray()
      return [db, libraryOf(orm)]
    },
  }
}
