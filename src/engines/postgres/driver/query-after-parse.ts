import type pg from 'pg'
import { OWN_TYPES } from '../server/own-types.ts'
import { type Connection, queryClassOf, type Wire } from './driver-query.ts'

/**
 * Has the server parse `unused` without running it, and then runs `text` in the same request and transaction. Resolves to
 * the rows of `text`. Rejects if the client is not of the driver's own class. A tracer that passes on a plain copy of the
 * query drops `unused`.
 */
export async function queryAfterParse(client: pg.ClientBase, unused: string, text: string): Promise<readonly unknown[]> {
  const Query = queryClassOf(client as Connection)
  if (Query === undefined) throw new Error('this client takes only ordinary queries')

  class AfterParse extends Query {
    override submit(wire: Wire): Error | null {
      wire.parse({ name: '', text: unused })
      return super.submit(wire)
    }
  }

  return new Promise((resolve, reject) => {
    const input = { text, types: OWN_TYPES, queryMode: 'extended' }
    const query = new AfterParse(input, undefined, (error, result) => (error ? reject(error) : resolve(result.rows)))
    client.query(query as unknown as pg.Submittable)
  })
}
