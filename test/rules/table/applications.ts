/** The applications behind the table's paths. Each has its own Tidemark, as a process would. */
import knex from 'knex'
import { Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { tidemark as onMysql } from '../../../src/engines/mysql/index.ts'
import { tidemark as onPostgres, type Tidemark } from '../../../src/engines/postgres/index.ts'
import { attach as attachKnex } from '../../../src/orm/knex/index.ts'
import { attach as attachSequelize } from '../../../src/orm/sequelize/index.ts'
import { attach as attachTypeorm } from '../../../src/orm/typeorm/index.ts'
import { openProxy } from '../../../src/proxy/open-proxy.ts'
import { CHEAP_LOGINS, startPgBouncer } from '../../support/pgbouncer.ts'
import type { Servers } from './servers.ts'

export interface Application {
  /** Typed as on PostgreSQL. The proxy's has only `stats`, `status` and the like. */
  readonly db: Tidemark
  readonly orm?: unknown
  /** The proxy's address. */
  readonly url?: string
  close(): Promise<unknown>
}

export interface Login {
  readonly username: string
  readonly password: string
}

export interface Setup {
  readonly servers: Servers
  /** The application's user. Default: the superuser. */
  readonly login: Login | undefined
  /** Options of `tidemark()`, `attach()` or the proxy, without the servers. */
  readonly options: object
  /** Options for the ORM's own constructor. */
  readonly ormOptions: object
}

export const APPLICATIONS = {
  async library(setup: Setup): Promise<Application> {
    const open = (setup.servers.engine === 'mysql' ? onMysql : onPostgres) as typeof onPostgres
    const db = await open(configOf(setup))
    return { db, close: () => db.close() }
  },

  async Knex(setup: Setup): Promise<Application> {
    const client = setup.servers.engine === 'mysql' ? 'mysql2' : 'pg'
    const orm = knex({ client, connection: urlOf('primary', setup), log: { warn() {} }, ...setup.ormOptions })
    const db = await attachKnex<Tidemark>(orm, configOf(setup))
    return { db, orm, close: () => orm.destroy() }
  },

  async Sequelize(setup: Setup): Promise<Application> {
    const orm = new Sequelize(urlOf('primary', setup), { logging: false, ...setup.ormOptions })
    const db = await attachSequelize<Tidemark>(orm, configOf(setup))
    return { db, orm, close: () => orm.close() }
  },

  async TypeORM(setup: Setup): Promise<Application> {
    const orm = new DataSource({ type: setup.servers.engine, url: urlOf('primary', setup), ...setup.ormOptions })
    const db = await attachTypeorm<Tidemark>(orm, configOf(setup))
    await orm.initialize()
    return { db, orm, close: () => orm.destroy() }
  },

  /** As the manual says, PgBouncer goes in front of the proxy, which connects directly to each server. */
  async proxy({ servers, login, options }: Setup): Promise<Application> {
    const { cluster, kind } = servers
    const proxy = await openProxy({ nodes: cluster.urls.map(url => withLogin(url, login)), port: 0, ...options })
    // By default PgBouncer checks a connection that was idle for 30 s. In an outage its check would wait in the client's place.
    const settings = { ...CHEAP_LOGINS, server_check_delay: 3_600 }
    const pooler = kind === 'PgBouncer' ? await startPgBouncer(proxy.url, { settings }) : undefined

    async function close(): Promise<void> {
      await pooler?.close()
      await proxy.close()
    }
    return { db: proxy.db as Tidemark, url: (pooler ?? proxy).url, close }
  },
}

export type ApplicationKind = keyof typeof APPLICATIONS

function configOf(setup: Setup) {
  return { nodes: setup.servers.cluster.nodes.map(name => ({ name, url: urlOf(name, setup) })), ...setup.options }
}

function urlOf(node: string, { servers, login }: Setup): string {
  return withLogin(servers.url(node), login)
}

function withLogin(url: string, login: Login | undefined): string {
  return Object.assign(new URL(url), login).href
}
