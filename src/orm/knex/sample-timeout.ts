import { ownersOf } from '../attach/hooks/original-methods.ts'
import type { KnexClient, TarnPool } from './internals.ts'

/**
 * Returns a `KnexTimeoutError` of the client's own copy of Knex, by letting it wait for a full pool without connections.
 * An instance does not expose that class, and an import could find another copy, or none.
 */
export async function sampleTimeout(client: KnexClient, ownPool: TarnPool): Promise<Error> {
  const Pool = ownPool.constructor as new (options: object) => TarnPool
  const pool = new Pool({ min: 0, max: 1, create: async () => ({}), destroy() {} })
  const taken = await pool.acquire().promise
  Object.assign(pool, { acquireTimeoutMillis: 1 })

  const base = ownersOf(client, 'acquireConnection').at(-1) ?? client
  const quietClient = { pool, logger: { warn() {}, error() {} } }
  const error: Error = await base.acquireConnection.call(quietClient).catch(timeout => timeout)

  pool.release(taken)
  await pool.destroy()
  return error
}
