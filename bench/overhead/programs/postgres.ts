/** One operation of operations.mjs: on a `pg` pool, or on one of Tidemark's in a new session. */
import pg from 'pg'
import { tidemark } from 'tidemark/postgres'
import { OPERATIONS, POOL } from '../../operations.mjs'
import { PLAIN } from '../protocol.ts'
import { AWAKE, args, SECRET, serveOperation } from './serve.ts'

type Operation = [server: string, run: (pool: Pick<pg.Pool, 'query' | 'connect'>) => Promise<unknown>]

const { mode, operation, primary, replicas } = args
const [server, run] = OPERATIONS[operation as keyof typeof OPERATIONS] as Operation

if (mode === PLAIN) {
  const pool = new pg.Pool({ ...POOL, connectionString: server === 'primary' ? primary : replicas[0] })
  serveOperation(() => run(pool))
} else {
  const db = await tidemark({
    guarantee: 'read-your-writes',
    primary,
    replicas,
    pool: POOL,
    secret: SECRET,
    waitForCatalog: true,
    ...AWAKE,
  })
  // A baseline before 0.11.0 has only `db.pool`.
  const { pool } = mode === 'replicaPoolRead' ? (db.replica ?? db) : db
  serveOperation(() => db.session().run(() => run(pool)), db)
}
