/** The table's paths: the ways in which an application sends a statement. */
import type { Knex } from 'knex'
import pg from 'pg'
import { QueryTypes, type Sequelize } from 'sequelize'
import type { DataSource } from 'typeorm'
import type { Application, ApplicationKind } from './applications.ts'
import { type Client, DRIVERS, type Driver, type Row } from './drivers.ts'
import type { ModeName } from './modes.ts'
import type { ServerKind } from './servers.ts'

/** Sends the statements of one request. */
export interface Caller {
  read(sql: string): Promise<Row[]>
  write(sql: string): Promise<unknown>
  /** The client or the ORM that the caller uses, for calls that only one path has. */
  readonly raw?: unknown
  end?(): unknown
}

export interface CallerContext {
  readonly application: Application
  readonly driver: Driver
  readonly mode: ModeName
  /** What the user carries from one request to the next. */
  readonly user: { token: string }
}

export interface Path {
  readonly application: ApplicationKind
  /** Why the path does not exist in this mode or on these servers. */
  whyAbsent?(mode: ModeName, servers: ServerKind): string | undefined
  open(context: CallerContext): Caller | Promise<Caller>
}

const sendingBy = (send: (sql: string) => Promise<Row[]>): Caller => ({ read: send, write: send })

export const PATHS = {
  'pool.query': {
    application: 'library',
    open: ({ application, driver }) => sendingBy(sql => driver.query(application.db.pool, sql)),
  },

  /** One client for the whole request. */
  client: {
    application: 'library',
    async open({ application, driver }) {
      const client = await driver.checkOut(application.db.pool)
      return { ...sendingBy(client.query), raw: client.raw, end: client.release }
    },
  },

  /** One transaction for each statement. */
  transaction: {
    application: 'library',
    open: context => ({
      read: sql =>
        withClient(context, async client => {
          await allowReplica(client, context.driver, context.mode)
          return inTransaction(client, 'START TRANSACTION READ ONLY', sql)
        }),
      write: sql => withClient(context, client => inTransaction(client, 'BEGIN', sql)),
    }),
  },

  /** A cursor on PostgreSQL, and a stream on MySQL. */
  cursor: {
    application: 'library',
    open: context => sendingBy(sql => withClient(context, client => client.stream(sql))),
  },

  'session.query': {
    application: 'library',
    whyAbsent: mode => (mode === 'outside a session' ? 'there is no session' : undefined),
    open({ application, driver }) {
      const session = application.db.currentSession ?? application.db.session()
      return { ...sendingBy(sql => session.query(sql).then(driver.rowsIn)), raw: session }
    },
  },

  Knex: {
    application: 'Knex',
    open({ application, driver }) {
      const knex = application.orm as Knex
      return { ...sendingBy(sql => knex.raw(sql).then(driver.rowsIn)), raw: knex }
    },
  },

  Sequelize: {
    application: 'Sequelize',
    open({ application }) {
      const sequelize = application.orm as Sequelize
      return {
        read: sql => sequelize.query<Row>(sql, { type: QueryTypes.SELECT }),
        write: sql => sequelize.query(sql),
        raw: sequelize,
      }
    },
  },

  TypeORM: {
    application: 'TypeORM',
    open({ application }) {
      const source = application.orm as DataSource
      return { ...sendingBy(sql => source.query(sql)), raw: source }
    },
  },

  /** One connection for the whole request. With sessions it passes tokens, as the Django and Rails middlewares do. */
  proxy: {
    application: 'proxy',
    whyAbsent(mode, servers) {
      if (servers === 'MySQL') return "the proxy speaks only PostgreSQL's protocol"
      if (servers === 'PgBouncer' && mode === 'sessions') return "PgBouncer hands a connection's token to other clients"
      return mode === 'outside a session' ? 'a client without a token reads with `latest`' : undefined
    },
    async open({ application, mode, user }) {
      const client = new pg.Client(application.url).on('error', () => {})
      await client.connect()
      const query = async (sql: string) => (await client.query(sql)).rows
      const hasTokens = mode === 'sessions'
      if (hasTokens) await query(`SET tidemark.token = '${user.token}'`)

      async function write(sql: string): Promise<void> {
        await query(sql)
        if (hasTokens) user.token = (await query('SHOW tidemark.token'))[0]['tidemark.token']
      }
      return { read: query, write, raw: client, end: () => client.end() }
    },
  },
} as const satisfies Record<string, Path>

export type PathName = keyof typeof PATHS

async function withClient<T>({ application, driver }: CallerContext, work: (client: Client) => Promise<T>): Promise<T> {
  const client = await driver.checkOut(application.db.pool)
  try {
    return await work(client)
  } finally {
    client.release()
  }
}

/** With `latest`, MySQL's default isolation level would keep the client's next transaction on the primary. */
export async function allowReplica(client: Client, driver: Driver, mode: ModeName): Promise<void> {
  if (driver === DRIVERS.mysql && mode === 'latest') await client.query('SET TRANSACTION ISOLATION LEVEL READ COMMITTED')
}

async function inTransaction(client: Client, begin: string, sql: string): Promise<Row[]> {
  await client.query(begin)
  try {
    const rows = await client.query(sql)
    await client.query('COMMIT')
    return rows
  } catch (error) {
    await client.query('ROLLBACK').catch(() => {})
    throw error
  }
}
