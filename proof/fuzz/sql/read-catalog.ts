/** Reads PostgreSQL's catalog on a plain client, for tests of the statement analysis. */
import type pg from 'pg'
import { catalogQuery } from '../../../src/engines/postgres/statement/catalog/catalog-query.ts'
import {
  analyse,
  Catalog,
  type CatalogRow,
  lookUp,
  NameList,
  type RunCatalogQuery,
} from '../../../src/engines/postgres/statement/index.ts'

const ALL_NAMES = `select proname::text as name from pg_proc union select oprname from pg_operator
  union select typname from pg_type union select relname from pg_class union select ''`

function catalogRunner(client: pg.Client): RunCatalogQuery {
  return async text => [await client.query(text)].flat().at(-1)!.rows
}

/** The rows for all names that the database has. */
export async function readCatalog(client: pg.Client): Promise<readonly CatalogRow[]> {
  const names = (await catalogRunner(client)<{ name: string }>(ALL_NAMES)).map(({ name }) => name)
  return catalogRunner(client)(catalogQuery(new NameList(names, names), true))
}

/** What a new process learns when it first sends `text`. */
export async function catalogFor(client: pg.Client, text: string, withFamilies = false): Promise<Catalog> {
  const catalog = new Catalog()
  await lookUp(NameList.of(analyse(text)), catalog, catalogRunner(client), withFamilies)
  return catalog
}
