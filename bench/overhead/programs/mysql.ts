/** One operation with prepared statements: on mysql2's pools with promises, or on Tidemark's with the default. */
import { createPool, type Pool } from 'mysql2/promise'
import { tidemark } from 'tidemark/mysql'
import { PLAIN, ROWS } from '../protocol.ts'
import { AWAKE, args, serveOperation } from './serve.ts'

const POOL = { connectionLimit: 16 }
const READ = 'SELECT id, author, caption FROM photos WHERE id = ?'
const WRITE = 'UPDATE photos SET caption = ? WHERE id = ?'

const { mode, primary, replicas } = args

let count = 0
const nextId = () => count++ % ROWS
/** The server logs no write that changes nothing, and the other processes write to the same rows. */
const nextChange = () => [`caption ${process.pid} ${count}`, nextId()]

function operationOn(writer: Pool, readers: readonly Pool[]): () => Promise<unknown> {
  const operations = {
    read: () => readers[count % readers.length]!.execute(READ, [nextId()]),
    write: () => writer.execute(WRITE, nextChange()),
    transaction: () => transaction(writer),
  }
  return operations[args.operation as keyof typeof operations]
}

async function transaction(pool: Pool): Promise<void> {
  const connection = await pool.getConnection()
  try {
    await connection.beginTransaction()
    await connection.execute(WRITE, nextChange())
    await connection.commit()
  } finally {
    connection.release()
  }
}

if (mode === PLAIN) {
  const poolAt = (uri: string) => createPool({ ...POOL, uri })
  serveOperation(operationOn(poolAt(primary), replicas.map(poolAt)))
} else {
  const db = await tidemark({ primary, replicas, pool: POOL, ...AWAKE })
  const pool = db.pool.promise()
  serveOperation(operationOn(pool, [pool]), db)
}
