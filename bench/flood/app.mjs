// The application of the flood benchmark, in its own process. Its argument has the servers, and says whether to use Tidemark.
import { createServer } from 'node:http'
import pg from 'pg'
import { tidemark } from '../../dist/engines/postgres/index.js'
import { readYourWrites } from '../../dist/http/node.js'

const STATEMENTS = {
  read: 'SELECT version FROM photos WHERE id = $1',
  slow: 'SELECT version, slow() FROM photos WHERE id = $1',
  write: 'UPDATE photos SET version = version + 1 WHERE id = $1 RETURNING version',
}

const { nodes, isPlain, floodPerSecond } = JSON.parse(process.argv[2])
const db = isPlain ? undefined : await tidemark({ nodes, floodPerSecond, secret: 'for benchmarks only', logger: { warn() {} } })
const pool = db?.pool ?? new pg.Pool({ connectionString: nodes[0] })

async function run(kind, id) {
  if (kind !== 'transaction') return pool.query(STATEMENTS[kind], [id])
  const client = await pool.connect()
  try {
    await client.query('BEGIN')
    const result = await client.query(STATEMENTS.write, [id])
    await client.query('COMMIT')
    return result
  } finally {
    client.release()
  }
}

async function answer(req, res) {
  const [, kind, id] = req.url.split('/')
  const result = await run(kind, id).catch(() => undefined)
  res.statusCode = result === undefined ? 500 : 200
  res.end(String(result?.rows[0].version))
}

const handler = isPlain ? answer : readYourWrites(db, { user: req => req.headers.user })(answer)
const server = createServer({ keepAliveTimeout: 0 }, handler).listen(0, '127.0.0.1', () => process.send(server.address().port))
process.on('disconnect', () => process.exit())
