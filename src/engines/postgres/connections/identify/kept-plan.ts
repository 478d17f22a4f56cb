/** Runs a query of Tidemark's own again and again on one connection, and spares the server from planning it each time. */
import type pg from 'pg'
import { OWN_TYPES } from '../../driver/driver.ts'
import type { CatalogQuery } from '../../statement/index.ts'

const NAME = 'tidemark_fingerprint'
const IS_PREPARED = `select from pg_catalog.pg_prepared_statements where name operator(pg_catalog.=) '${NAME}'`

/** The query that has last run well on each connection. */
const prepared = new WeakMap<pg.ClientBase, string>()

/** Resolves to the rows of the last statement. */
export async function lastRows<R>(client: pg.ClientBase, text: string): Promise<readonly R[]> {
  return [await client.query({ text, types: OWN_TYPES })].flat().at(-1)!.rows
}

/**
 * One call at a time, and never through a pooler. A connection keeps one query: the next one replaces it.
 *
 * PREPARE is not undone when a later statement fails. So after a failure, only the server knows whether it has the name.
 */
export async function withKeptPlan<R>(client: pg.ClientBase, { settings, select }: CatalogQuery): Promise<readonly R[]> {
  const isReady = prepared.get(client) === select
  prepared.delete(client)
  const dropping = !isReady && (await lastRows(client, IS_PREPARED)).length > 0 ? `deallocate ${NAME};` : ''
  const preparing = isReady ? '' : `${dropping} prepare ${NAME} as ${select};`
  const rows = await lastRows<R>(client, `${settings} ${preparing} execute ${NAME}`)
  prepared.set(client, select)
  return rows
}

/** As {@link withKeptPlan}. `kept` may also be a name for a text that never changes. */
export async function queryKept<R>(client: pg.ClientBase, text: string, kept: CatalogQuery | string): Promise<readonly R[]> {
  if (typeof kept !== 'string') return withKeptPlan(client, kept)

  return (await client.query({ name: kept, text, types: OWN_TYPES })).rows
}
