// Compiled where only what `tidemark/postgres` needs is installed.
import type { Outcome } from 'tidemark'
import { withConsistency } from 'tidemark/fetch'
import { attach } from 'tidemark/knex'
import { postgresTokenStore, type RoutedPool, Tidemark } from 'tidemark/postgres'
import { attach as attachSequelize } from 'tidemark/sequelize'
import { attach as attachTypeorm } from 'tidemark/typeorm'

const db = Tidemark.open({ primary: 'postgres://nowhere/', replicas: [{ url: 'postgres://elsewhere/', region: 'eu' }] })
export const pool: RoutedPool = db.pool
const session = db.session()
export const ids: Promise<number[]> = session
  .query<{ id: number }>('select id from photos')
  .then(({ rows }) => rows.map(row => row.id))
export const outcome: Outcome | undefined = session.lastOutcome
export const api: typeof fetch = withConsistency(fetch, { origins: ['https://api.example.com'] })

// The adapters' types need neither the ORMs nor mysql2.
declare const orm: { client: unknown; connectionManager: unknown; driver: unknown }
export const token = attach(orm, { store: postgresTokenStore() }).then(attached => attached.session().token())
export const typedPool: Promise<RoutedPool> = attachSequelize<Tidemark>(orm, { pool: { max: 5 } }).then(({ pool }) => pool)
export const count: Promise<unknown> = attachTypeorm(orm, {}).then(({ eventual }) => eventual.query('select 1'))

// @ts-expect-error The types of the library are there, or this would be `any`.
session.tokens()
// @ts-expect-error And those of the driver are.
db.pool.totalCounts
