/** The two sides of the comparisons of idle connections: the driver's pool on a reader address, and Tidemark with that address. */
import pg from 'pg'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { MODES, QUIET } from '../way.ts'

export const SIDES = ['a plain pool', 'Tidemark'] as const
export const READ = 'SELECT count(*) FROM notes'

export interface PoolSetup {
  readonly side: (typeof SIDES)[number]
  readonly primary: string
  readonly reader: { readonly url: string; readonly balanced?: boolean }
  readonly limits: pg.PoolConfig
  /** Default one minute, so that a healthy replica keeps its reads on a busy machine. */
  readonly pollTimeoutMs?: number
}

export interface ReadPool {
  read(): Promise<unknown>
  /** Keeps a connection to the reader address busy. Resolves to a function that frees it. */
  hold(): Promise<() => Promise<void>>
  close(): Promise<void>
}

export async function openPool({ side, primary, reader, limits, pollTimeoutMs = 60_000 }: PoolSetup): Promise<ReadPool> {
  if (side === 'a plain pool') return readPoolOf(new pg.Pool({ connectionString: reader.url, ...limits }))

  const options = { ...MODES.sessions, waitForCatalog: true, pollTimeoutMs, logger: QUIET }
  const db = await tidemark({ primary, replicas: [reader], pool: limits, ...options })
  await db.eventual.query(READ, [], { on: 'replica' })
  return { ...readPoolOf(db.replica.pool), close: () => db.close() }
}

function readPoolOf(pool: pg.Pool): ReadPool {
  return {
    read: () => pool.query(READ),
    async hold() {
      const client = await pool.connect()
      await client.query('BEGIN READ ONLY')
      await client.query(READ)
      return () => client.query('COMMIT').then(() => client.release())
    },
    close: () => pool.end(),
  }
}
