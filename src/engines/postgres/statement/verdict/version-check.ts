/**
 * Makes a replica refuse a read if it has other versions of the read's functions than those that Tidemark has judged.
 *
 * **The danger.** Another program's migration is noticed only within a second, and a lagging replica may still have an older body.
 * That body may take an advisory lock. A replica grants it, although somebody holds the same lock on the primary.
 *
 * **The rule.** The check runs right before the read, on the same connection. Every change of a function gives its row a new
 * `xmin`, and a standby has the primary's rows. A mismatch raises the error of a missing relation, so the primary takes over as it
 * does for any replica that lacks a migration. A migration that is replayed between the two statements is not noticed.
 */

import type { Catalog } from '../catalog/catalog.ts'
import type { Statement } from '../text/statement.ts'
import { reachedVersions } from './reached-use.ts'

/** A name may mean a function in each of thousands of schemas. Those that the read reaches last are not checked. */
const MAX_FUNCTIONS = 100

/** Returns the SQL of the check. `undefined`: the statement reaches no function of the application. */
export function versionCheckOf(statement: Statement, catalog: Catalog): string | undefined {
  const versions = [...reachedVersions(statement, catalog)].slice(0, MAX_FUNCTIONS).map(version => version.split(' '))
  if (versions.length === 0) return undefined

  const isAmong = (column: string, at: number, type: string) =>
    `${column} OPERATOR(pg_catalog.=) ANY ('{${versions.map(parts => parts[at])}}'::pg_catalog.${type}[])`
  const fail = "pg_catalog.regclass(pg_catalog.concat('tidemark_function_was_replaced_', pg_catalog.count(*)))"
  const unchanged = `pg_catalog.pg_proc WHERE ${isAmong('oid', 0, 'oid')} AND ${isAmong('xmin', 1, 'xid')}`
  return `SELECT ${fail} FROM ${unchanged} HAVING pg_catalog.count(*) OPERATOR(pg_catalog.<>) ${versions.length}`
}
