/** Looks names up in PostgreSQL's catalog, together with all names that their objects use. */
import { performance } from 'node:perf_hooks'
import { setImmediate } from 'node:timers/promises'
import type { Catalog } from '../catalog/catalog.ts'
import { type CatalogRow, catalogQuery, type RunCatalogQuery } from '../catalog/catalog-query.ts'
import { isPlainLibrary, settingsOfLibrary } from '../catalog/libraries.ts'
import { NameList } from '../catalog/name-list.ts'
import { type FingerprintRow, fingerprintQuery } from './fingerprint-query.ts'

/** After this much work without a pause, the application gets a turn of the event loop. */
const SLICE_MS = 5

/**
 * Adds `wanted` to the catalog. A view names tables, and a function names other functions, so this may take several
 * queries. If it rejects, the catalog is unchanged. Resolves to the parts of the fingerprint of the added names.
 *
 * Each fingerprint is taken before its rows. A migration in between then shows at the next check. In the other order,
 * old rows would pass for new ones for ever.
 */
export async function lookUp(
  wanted: NameList,
  catalog: Catalog,
  query: RunCatalogQuery,
  withFamilies: boolean,
): Promise<readonly FingerprintRow[]> {
  const requested = new NameList()
  const fingerprints: FingerprintRow[] = []
  let rows: readonly CatalogRow[] = []
  for (let names = wanted.without(catalog.names); names.size > 0;) {
    requested.add(names)
    fingerprints.push(...(await query<FingerprintRow>(fingerprintQuery(names))))
    const found = await query<CatalogRow>(catalogQuery(names, withFamilies))
    rows = rows.concat(found)
    const further = new NameList(names.written)
    await inSlices(collecting(further, found, requested, catalog))
    names = further.without(requested).without(catalog.names)
  }

  const { libraries } = catalog.effects
  for (const { library } of rows) {
    if (library == null || isPlainLibrary(library) || libraries.has(library)) continue
    libraries.set(library, await settingsOfLibrary(library, query))
  }

  await inSlices(catalog.adding(requested, rows))
  return fingerprints
}

/** Adds the names that the rows use to `further`. Yields after each row. */
function* collecting(further: NameList, rows: readonly CatalogRow[], requested: NameList, catalog: Catalog): Generator<void> {
  for (const { kind, name, uses, body, results } of rows) {
    if (kind === 'scope-child' || kind === 'scope-action') {
      const tables = [name, uses ?? '']
      further.add(new NameList(tables, tables.some(table => requested.written.has(table)) ? tables : []))
    } else if (uses !== null && kind !== 'path') further.add(NameList.of(catalog.analysed(uses)))
    further.add(catalog.effects.namesIn(body ?? ''))
    yield further.add(new NameList(JSON.parse(results ?? '[]')))
  }
}

async function inSlices(steps: Iterable<void>): Promise<void> {
  let since = performance.now()
  for (const _ of steps) {
    if (performance.now() - since < SLICE_MS) continue
    await setImmediate()
    since = performance.now()
  }
}
