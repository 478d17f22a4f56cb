import { once } from 'node:events'
import pg from 'pg'
import QueryStream from 'pg-query-stream'
import { tidemark } from '../../src/engines/postgres/index.ts'
import { startProxy } from '../../src/proxy/in-process.ts'
import { breaksCursors, type Environment } from '../environments/environments.ts'
import { type Habits, MODES, type ParityEngine, QUIET, type Servers, type Way } from './way.ts'

const INSERT = 'INSERT INTO notes VALUES ($1)'
const FIND = 'SELECT count(*) FROM notes WHERE id = $1'

export const POSTGRES: ParityEngine = {
  sleep: 'pg_sleep',
  echo: "SELECT current_setting('server_version') AS version, current_query() AS text",
  open,
}

async function open(servers: Servers, environment: Environment): Promise<Way[]> {
  const { poolSize: max, replicas, pooler } = environment
  const config = { ...servers, logger: QUIET, useReplicas: replicas !== 'dry run' }
  const plain = wayOf('plain', new pg.Pool({ connectionString: servers.primary, max }), environment)

  const opening = Object.entries(MODES).map(async ([name, mode]): Promise<Way> => {
    const db = await tidemark({ ...config, ...mode, pool: { max } })
    return {
      ...wayOf(name, db.pool, environment),
      db,
      request: page => ('secret' in mode ? db.session().run(page) : page()),
      abortable: (sql, signal) => db.eventual.query(sql, [], { signal }),
      close: () => db.close(),
    }
  })
  const ways = [plain, ...(await Promise.all(opening))]

  // The proxy supports no pooler between itself and the servers.
  if (pooler !== 'none') return ways

  const proxy = await startProxy(config)
  const clients = new pg.Pool({ connectionString: proxy.url, max })
  return [
    ...ways,
    { ...wayOf('proxy', clients, environment), db: proxy.db, close: () => clients.end().then(() => proxy.close()) },
  ]
}

function wayOf(name: string, pool: pg.Pool, environment: Environment): Way {
  const on = (target: pg.Pool | pg.PoolClient) => async (sql: string) => (await target.query(sql)).rows
  const connect = () => pool.connect().then(client => ({ query: on(client), release: () => client.release() }))
  const habits = { ...poolHabits(pool), ...clientHabits(pool) }
  if (breaksCursors(environment)) delete habits['a query with events']

  pool.on('error', () => {})
  return { name, pool: { query: on(pool), connect }, habits, request: page => page(), close: () => pool.end() }
}

/** The fuzzer covers the statements of ordinary requests. These are the other ways to call the driver, and other commands. */
function poolHabits(pool: pg.Pool): Habits {
  const thenFind = (write: (id: number) => Promise<unknown>) => async (id: number) => {
    await write(id)
    return (await pool.query(FIND, [id])).rows
  }

  return {
    'a callback': thenFind(id => new Promise(done => pool.query(INSERT, [id], done))),
    'a query timeout': thenFind(id => pool.query({ text: INSERT, values: [id], query_timeout: 600_000 } as pg.QueryConfig)),
    'a trailing comment': thenFind(id => pool.query(`${INSERT}; -- saved`, [id])),
    'a transaction in one text': thenFind(id => pool.query(`BEGIN; INSERT INTO notes VALUES (${id}); COMMIT;`)),
    'a block that commits': thenFind(id => pool.query(`DO $$ BEGIN INSERT INTO notes VALUES (${id}); COMMIT; END $$`)),
    'a template object': thenFind(id => pool.query(new Template(id))),
    'a command that allows no transaction': async () => (await pool.query('VACUUM (SKIP_LOCKED) notes')).command,
    'an empty text': async () => (await pool.query('')).rows,
    'a syntax error': () => pool.query('SELECT FROM WHERE').catch(error => error.code),
    'too many values': () => pool.query(FIND, [1, 2]).catch(error => error.code),
  }
}

function clientHabits(pool: pg.Pool): Habits {
  const onClient = (work: (client: pg.PoolClient, id: number) => Promise<unknown>) => async (id: number) => {
    const client = await pool.connect()
    return work(client, id).finally(() => client.release())
  }

  return {
    'a stream': onClient(async (client, id) => {
      await client.query(INSERT, [id])
      return client.query(new QueryStream(FIND, [id])).toArray()
    }),
    'a query with events': onClient(async (client, id) => {
      await once(client.query(new pg.Query(INSERT, [id])), 'end')
      const [result] = await once(client.query(new pg.Query(FIND, [id])), 'end')
      return result.rows
    }),
    'a commit that fails': onClient(async client => {
      await client.query('BEGIN')
      await client.query('CREATE TEMP TABLE pairs (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)')
      await client.query('INSERT INTO pairs VALUES (1), (1)')
      return client.query('COMMIT').catch(error => error.code)
    }),
  }
}

/** As the libraries for tagged templates build a statement: its text is an inherited getter. */
class Template {
  readonly values: number[]

  constructor(id: number) {
    this.values = [id]
  }

  get text(): string {
    return INSERT
  }
}
