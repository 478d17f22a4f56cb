import { once } from 'node:events'
import mysql from 'mysql2'
import type { Connection, PoolConnection, ResultSetHeader } from 'mysql2/promise'
import { tidemark } from '../../src/engines/mysql/index.ts'
import type { Environment } from '../environments/environments.ts'
import { type Habits, MODES, type ParityEngine, QUIET, type Servers, type Way } from './way.ts'

const INSERT = 'INSERT INTO notes VALUES (?)'
const FIND = 'SELECT count(*) AS n FROM notes WHERE id = ?'

export const MYSQL: ParityEngine = {
  sleep: 'sleep',
  echo: 'SELECT version() AS version, info AS text FROM information_schema.processlist WHERE id = connection_id()',
  open,
}

async function open(servers: Servers, { poolSize, replicas }: Environment): Promise<Way[]> {
  // The driver ends a login after ten seconds. On a busy machine, that could fail the plain pool, too.
  const pool = { connectTimeout: 0, connectionLimit: poolSize }
  const plain = wayOf('plain', mysql.createPool({ uri: servers.primary, ...pool }))

  const opening = Object.entries(MODES).map(async ([name, mode]): Promise<Way> => {
    const db = await tidemark({ ...servers, ...mode, pool, logger: QUIET, useReplicas: replicas !== 'dry run' })
    return {
      ...wayOf(name, db.pool),
      db,
      request: page => ('secret' in mode ? db.session().run(page) : page()),
      abortable: (sql, signal) => db.eventual.query(sql, [], { signal }),
      close: () => db.close(),
    }
  })
  return [plain, ...(await Promise.all(opening))]
}

function wayOf(name: string, callbacks: mysql.Pool): Way {
  const pool = callbacks.promise()
  const on = (target: Connection) => (sql: string) => rowsOf(target.query(sql)) as Promise<unknown[]>
  const connect = () => pool.getConnection().then(client => ({ query: on(client), release: () => client.release() }))
  const habits = { ...poolHabits(callbacks), ...connectionHabits(callbacks) }

  return { name, pool: { query: on(pool), connect }, habits, request: page => page(), close: () => pool.end() }
}

async function rowsOf<Rows>(answer: Promise<[Rows, unknown]>): Promise<Rows> {
  const [rows] = await answer
  return rows
}

function poolHabits(callbacks: mysql.Pool): Habits {
  const pool = callbacks.promise()
  const constant = { sql: FIND, rowsAsArray: true }
  const afterInsert = (read: (id: number) => Promise<unknown>) => async (id: number) => {
    await pool.query(INSERT, [id])
    return read(id)
  }

  return {
    'a callback': afterInsert(id => new Promise(done => callbacks.query(FIND, [id], (error, rows) => done(error ?? rows)))),
    'a constant object': afterInsert(id => rowsOf(pool.query(constant, [id]))),
    'a query timeout': afterInsert(id => rowsOf(pool.query({ sql: FIND, values: [id], timeout: 600_000 }))),
    'named placeholders': afterInsert(id =>
      rowsOf(pool.query({ sql: FIND.replace('?', ':id'), namedPlaceholders: true }, { id })),
    ),
    'a stream': afterInsert(id => callbacks.query(FIND, [id]).stream().toArray()),
    'a duplicate key': afterInsert(id => pool.query(INSERT, [id]).catch(error => error.code)),
    'a syntax error': () => pool.query('SELECT FROM WHERE').catch(error => error.code),
    'a write with events': async id => {
      await once(callbacks.query(INSERT, [id]), 'end')
      return rowsOf(pool.query(FIND, [id]))
    },
    'prepared statements': async id => {
      const { affectedRows } = await rowsOf(pool.execute<ResultSetHeader>(INSERT, [id]))
      return { affectedRows, rows: await rowsOf(pool.execute(FIND, [id])) }
    },
  }
}

function connectionHabits(pool: mysql.Pool): Habits {
  const onConnection = (work: (connection: PoolConnection, id: number) => Promise<unknown>) => async (id: number) => {
    const connection = await pool.promise().getConnection()
    return work(connection, id).finally(() => connection.release())
  }
  const transaction = (end: 'commit' | 'rollback') =>
    onConnection(async (connection, id) => {
      await connection.beginTransaction()
      await connection.execute(INSERT, [id])
      await connection[end]()
      return rowsOf(connection.query(FIND, [id]))
    })

  return {
    'a commit': transaction('commit'),
    'a rollback': transaction('rollback'),
    'a time zone': onConnection(async connection => {
      await connection.query("SET time_zone = '+09:00'")
      return rowsOf(connection.query('SELECT hour(from_unixtime(0)) AS h FROM notes LIMIT 1'))
    }),
    'a user variable': onConnection(async (connection, id) => {
      await connection.query('SET @tenant = ?', [id])
      return rowsOf(connection.query('SELECT @tenant = ? AS same', [id]))
    }),
    'the last row count': onConnection(async (connection, id) => {
      await connection.query(INSERT, [id])
      return rowsOf(connection.query('SELECT row_count() AS n'))
    }),
    'a statement handle': onConnection(async (connection, id) => {
      const statement = await connection.prepare(INSERT)
      await statement.execute([id])
      return rowsOf(connection.query(FIND, [id]))
    }),
  }
}
