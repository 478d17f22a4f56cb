/**
 * Checks the new connections of one role in a single round trip, also if the role needs the function of `tidemark grants`.
 *
 * `identifyServer` first asks whether that function exists and has the right owner, and only then calls it. Skipping the first
 * query would be unsafe: since the last connection, another user may have created a function of the same name. So both travel
 * as one text, and the first statement fails unless the function is the right one. PostgreSQL resolves the names of the second
 * statement only after the first has succeeded.
 */

import { codeOf } from '../statement/catalog/error-code.ts'
import { FUNCTION_SCHEMA } from './grants/grants.ts'
import { CHECK_QUERY, type IdentifiedServer, type InternalQuery, identifyServer, type RunQuery } from './internal-queries.ts'

const DIVISION_BY_ZERO = '22012'

export class RememberedCheck {
  #last: IdentifiedServer | undefined

  /** Whether the last connection has led straight to a server, and not through a pooler. */
  get wasDirect(): boolean {
    return this.#last?.isPooled === false
  }

  /** As `identifyServer`. `query` must resolve to the row of the text's last statement. */
  async identify(processID: number | undefined, query: RunQuery): Promise<IdentifiedServer> {
    try {
      this.#last = (await this.#asBefore(processID, query)) ?? (await identifyServer(processID, query))
      return this.#last
    } catch (error) {
      this.#last = undefined
      throw error
    }
  }

  /** `undefined`: the last connection has not needed the function, or this one differs from it. */
  async #asBefore(processID: number | undefined, query: RunQuery): Promise<IdentifiedServer | undefined> {
    const last = this.#last
    if (!last?.row.function_schema || last.internalQueries.check.text === CHECK_QUERY.text) return undefined

    try {
      const row = await query(guarded(last.internalQueries.check, last.row.function_schema))
      const isPooled = processID !== undefined && processID !== row?.pid
      return row !== undefined && isPooled === last.isPooled ? { ...last, row } : undefined
    } catch (error) {
      if (codeOf(error) === DIVISION_BY_ZERO) return undefined
      throw error
    }
  }
}

function guarded(check: InternalQuery, schema: string): InternalQuery {
  const isSame = `(${FUNCTION_SCHEMA} OPERATOR(pg_catalog.=) '${schema}') IS TRUE`
  return { ...check, text: `SELECT pg_catalog.int4div(1, (${isSame})::int) AS tidemark_grants_unchanged;\n${check.text}` }
}
