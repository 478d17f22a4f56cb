import type pg from 'pg'
import type { Driver, QueryInput } from './driver.ts'

/**
 * Makes the result that the driver would give for `input`, with its `rowMode` and its type parsers. The rows of `raw` are
 * arrays of text. As with the driver, a text with several statements has a list of results.
 */
export function copyResult(raw: pg.QueryResult, input: QueryInput, driver: Driver): pg.QueryResult {
  if (Array.isArray(raw)) return raw.map(each => copyResult(each, input, driver)) as unknown as pg.QueryResult
  const { rowMode, types = driver.types } = input as Partial<pg.QueryArrayConfig>
  const { command, rowCount } = raw
  const fields = raw.fields.map(field => ({ ...field }))
  const rows = raw.rows.map(row => {
    const values = fields.map(({ dataTypeID }, at) => types.getTypeParser(dataTypeID, 'text')(row[at]))
    return rowMode === 'array' ? values : Object.fromEntries(fields.map(({ name }, at) => [name, values[at]]))
  })
  return Object.assign(new driver.Result(rowMode ?? '', driver.types), { command, rowCount, fields, rows })
}
