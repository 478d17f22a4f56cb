/** One operation with prepared statements: on mysql2's pools with promises, or on Tidemark. */
import { createPool, type Pool } from 'mysql2/promise'
import { tidemark } from 'tidemark/mysql'
import { PLAIN, ROWS } from '../protocol.ts'
import { AWAKE, args, SECRET, serveOperation } from './serve.ts'

type OperationName = 'fencedRead' | 'poolRead' | 'write' | 'transaction'
type Operations = Readonly<Record<OperationName, () => Promise<unknown>>>

const POOL = { connectionLimit: 16 }
const READ = 'SELECT id, author, caption FROM photos WHERE id = ?'
const WRITE = 'UPDATE photos SET caption = ? WHERE id = ?'

const { mode, primary, replicas } = args
const operation = args.operation as OperationName

let count = 0
const nextId = () => count++ % ROWS
/** The server logs no write that changes nothing, and the other processes write to the same rows. */
const nextChange = () => [`caption ${process.pid} ${count}`, nextId()]

function servePlain(): void {
  const writer = createPool({ ...POOL, uri: primary })
  const readers = replicas.map(uri => createPool({ ...POOL, uri }))
  const read = () => readers[count % readers.length]!.execute(READ, [nextId()])

  const operations: Operations = {
    fencedRead: read,
    poolRead: read,
    write: () => writer.execute(WRITE, nextChange()),
    transaction: () => plainTransaction(writer),
  }
  serveOperation(operations[operation])
}

async function plainTransaction(pool: Pool): Promise<void> {
  const connection = await pool.getConnection()
  try {
    await connection.beginTransaction()
    await connection.execute(WRITE, nextChange())
    await connection.commit()
  } finally {
    connection.release()
  }
}

async function serveTidemark(): Promise<void> {
  const db = await tidemark({ guarantee: 'read-your-writes', primary, replicas, pool: POOL, secret: SECRET, ...AWAKE })

  // The reads belong to a session that has written, so each has a position to check.
  const session = db.session()
  await session.execute(WRITE, nextChange())
  const pool = session.pool.promise()

  const operations: Operations = {
    fencedRead: () => session.execute(READ, [nextId()]),
    poolRead: () => pool.execute(READ, [nextId()]),
    write: () => db.session().execute(WRITE, nextChange()),
    transaction: () => db.session().transaction(tx => tx.execute(WRITE, nextChange())),
  }
  serveOperation(operations[operation], db)
}

if (mode === PLAIN) servePlain()
else await serveTidemark()
