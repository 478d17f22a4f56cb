/**
 * Tells what an SQL text does, and whether it may run on a replica. This file exports what most callers need.
 *
 * `text` judges a statement by its text alone, `catalog` by the objects that it names, and `watch` keeps the catalog current.
 *
 * - **PostgreSQL's parser and the catalog tell reads from writes.** A name counts as the worst object
 *   that it can mean on the connection's `search_path`. An unknown name goes to the primary.
 * - **Names are looked up as statements use them** (`statement/watch/look-up.ts`), so the size of the
 *   catalog costs nothing. A fingerprint of those objects and their schemas' names follows the
 *   monitor's poll, if a transaction has ended since the last one. The monitor's connection keeps its
 *   plan, except behind a pooler. If no fingerprint has matched for a second, all names count as unknown
 *   (`catalog-watch.ts`). A slow check gets its own connection, and a failed one backs off (`fingerprint-checks.ts`).
 *   A replica that has caught up spares the primary most fingerprints (`replica-confirmation.ts`).
 * - **A long read is parsed without its values** (`statement/text/long-text.ts`). A text that is still too long
 *   runs as if it could write. Its words decide only how it is counted, and whether a snapshot may run it
 *   (`engines/sql/statement/skim.ts`).
 * - **A read that the primary can serve waits for the catalog only briefly** (`catalog-classifier.ts`).
 *   DDL causes a check only when a read needs one. A look-up leaves out the names that a migration's
 *   lock blocks (`beside-locks.ts`).
 * - **One analysis says which settings a statement reads and leaves** (`statement/verdict/reached-use.ts`). It
 *   follows views, policies, functions, defaults and triggers. Code that it cannot follow counts as
 *   everything.
 * - **In the library, the primary serves while settings differ** (`connections/identify/settings-watch.ts`).
 *   One sample stands for each pool, so a read costs no query. Copying the primary's values would not
 *   work through a pooler.
 * - **The catalog routes; the server isolates.** Any program may replace a function after Tidemark has
 *   read it. So a read that may reach the application's code is read-only and rolled back (`plan.ts`),
 *   and after any other such statement the connection is reset. A single write carries its reset along.
 * - **A standby's refusal is remembered only when the primary has run the statement.** PostgreSQL
 *   refuses some *values* with the same codes, and one caller's value must not affect others.
 * - **A time-out is the final answer.** On the next node the read would take as long again. Tidemark
 *   cancels the statement on the server (`pool/timed-statement.ts`).
 */

export { buildCatalog, Catalog, emptyCatalog } from './catalog/catalog.ts'
export type { CatalogRow, RunCatalogQuery } from './catalog/catalog-query.ts'
export { literal, NameList } from './catalog/name-list.ts'
export { isParserLoaded, loadParser } from './parser/parser.ts'
export { ClassifiedStatement, STATEMENT_CACHE_DEFAULTS, StatementCache } from './statement-cache.ts'
export { analyse, unknownStatement } from './text/analyse.ts'
export { parseSearchPath, type SearchPath, searchPath } from './text/search-path.ts'
export type { SessionUse } from './text/session-use.ts'
export type { SettingChange, Statement } from './text/statement.ts'
export type { StateUse } from './verdict/state-use.ts'
export { tableScopes } from './verdict/table-scopes.ts'
export type { CatalogQuery, MonitorSession } from './watch/knowledge.ts'
export { lookUp } from './watch/look-up.ts'
