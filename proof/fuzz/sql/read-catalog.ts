/** Reads PostgreSQL's catalog on a plain client, for tests of the statement analysis. */
import type pg from 'pg'
import { catalogQuery } from '../../../src/engines/postgres/statement/catalog-query.js'
import {
  type AskCatalog,
  analyse,
  Catalog,
  type CatalogRow,
  lookUp,
  NameList,
} from '../../../src/engines/postgres/statement/index.js'

const ALL_NAMES = `select proname::text as name from pg_proc union select oprname from pg_operator
  union select typname from pg_type union select relname from pg_class union select ''`

function askOn(client: pg.Client): AskCatalog {
  return async text => [await client.query(text)].flat().at(-1)!.rows
}

/** The rows for all names that the database has. */
export async function readCatalog(client: pg.Client): Promise<readonly CatalogRow[]> {
  const names = (await askOn(client)<{ name: string }>(ALL_NAMES)).map(({ name }) => name)
  return askOn(client)(catalogQuery(new NameList(names, names), true))
}

/** What a new process learns when it first sends `text`. */
export async function catalogFor(client: pg.Client, text: string, withFamilies = false): Promise<Catalog> {
  const catalog = new Catalog()
  await lookUp(NameList.of(analyse(text)), catalog, askOn(client), withFamilies)
  return catalog
}
