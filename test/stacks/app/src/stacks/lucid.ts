/** AdonisJS's Lucid, with the service that an application imports from `@adonisjs/lucid/services/db`. */
import assert from 'node:assert/strict'
import { AppFactory } from '@adonisjs/core/factories/app'
import { EmitterFactory } from '@adonisjs/core/factories/events'
import { LoggerFactory } from '@adonisjs/core/factories/logger'
import { Database } from '@adonisjs/lucid/database'
import type { ConnectionConfig, QueryClientContract } from '@adonisjs/lucid/types/database'
import { attach } from 'tidemark/knex'
import type { Tidemark } from 'tidemark/postgres'
import type { Library, Stack } from '../stack.js'

function open(url: string, more: object = {}): Database {
  const main = { client: url.startsWith('mysql') ? 'mysql2' : 'pg', connection: url, ...more } as ConnectionConfig
  const emitter = new EmitterFactory().create(new AppFactory().create(new URL('.', import.meta.url)))
  return new Database({ connection: 'main', connections: { main } }, new LoggerFactory().create(), emitter as never)
}

const libraryOf = (lucid: Database | QueryClientContract): Library => ({
  find: id => lucid.from('events').where({ id }),
  add: id => lucid.table('events').insert({ id }),
  transaction: work => lucid.transaction(async transaction => work(libraryOf(transaction))),
})

export const withOwnPool: Stack['withOwnPool'] = async url => libraryOf(open(url))

export const byRecipe: Stack['byRecipe'] = async ({ primary, ...options }) => {
  const url = primary as string
  const replicated = open(url, { replicas: { write: { connection: url }, read: { connection: [url] } } })
  await assert.rejects(attach(replicated, options), /cannot carry over Lucid's replicas/)

  const lucid = open(url)
  const db = await attach<Tidemark>(lucid, options)
  // The pages run on the Knex that Lucid makes when it reconnects.
  await lucid.manager.closeAll()
  await lucid.rawQuery('select 1')
  return [db, libraryOf(lucid)]
}
