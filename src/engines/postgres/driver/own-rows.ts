/** Lets the session cache (rows that a user has just written) read and make the driver's result objects. */
import type pg from 'pg'
import type { OwnValue } from '../../../modes/caches/own-values.ts'

/**
 * Returns the functions by which the session cache reads the rows of a result, and makes a result from rows. The
 * cache holds rows that a user has written. `key`: the name of the rows in the cache.
 */
export function ownRows(key: string): OwnValue<pg.QueryResult> {
  return {
    key,
    rowsOf: ({ rows }) => rows,
    withRows: (rows, result) => ({ ...(result ?? selected(rows.length)), rows: [...rows] }),
  }
}

/** The driver's result object for a SELECT. */
function selected(rowCount: number): pg.QueryResult {
  return { command: 'SELECT', rowCount, oid: 0, fields: [], rows: [] }
}
