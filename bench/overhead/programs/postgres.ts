/** One operation of operations.mjs: on a `pg` pool, or on one of Tidemark's with the default. */
import pg from 'pg'
import { tidemark } from 'tidemark/postgres'
import { OPERATIONS, POOL } from '../../operations.mjs'
import { PLAIN } from '../protocol.ts'
import { AWAKE, args, serveOperation } from './serve.ts'

type Operation = [server: string, run: (pool: Pick<pg.Pool, 'query' | 'connect'>) => Promise<unknown>]

const { mode, operation, primary, replicas } = args
const [server, run] = OPERATIONS[operation as keyof typeof OPERATIONS] as Operation

if (mode === PLAIN) {
  const pool = new pg.Pool({ ...POOL, connectionString: server === 'primary' ? primary : replicas[0] })
  serveOperation(() => run(pool))
} else {
  const db = await tidemark({ primary, replicas, pool: POOL, waitForCatalog: true, ...AWAKE })
  const { pool } = mode === 'replicaPoolRead' ? db.replica : db
  serveOperation(() => run(pool), db)
}
