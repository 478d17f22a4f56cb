/** A primary and a replica of either engine. The replica is paused, so `SELECT node FROM here` tells which has answered. */
import { afterAll, beforeAll, describe, expect } from 'vitest'
import type { AttachedDatabase, AttachOptions } from '../../src/orm/attach/contract/options.ts'
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'
import { NEVER_STUCK, SECRET } from '../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { PATIENCE_MS } from '../support/patience.ts'

export const REPLICA = 'replica-1'
export const WHERE = 'SELECT node FROM here'

const SQL = {
  postgres: {
    setZone: "SET TIME ZONE 'Asia/Shanghai'",
    noon: "SELECT node, to_char(to_timestamp(43200), 'HH24') AS noon FROM here",
    sleep: 'SELECT pg_sleep(100) FROM here',
    sleepers: "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'",
    leaveState: "SELECT node, set_config('application_name', 'left behind', false) FROM here",
    findState: "SELECT node FROM here WHERE current_setting('application_name') = 'left behind'",
  },
  mysql: {
    setZone: "SET time_zone = '+08:00'",
    noon: "SELECT node, from_unixtime(43200, '%H') AS noon FROM here",
    sleep: 'SELECT sleep(100) FROM here',
    sleepers: "SELECT 1 FROM information_schema.processlist WHERE state = 'User sleep'",
    leaveState: 'SELECT @left_behind := 1 FROM here',
    findState: 'SELECT node FROM here WHERE @left_behind = 1',
  },
}

export interface Servers {
  readonly engine: keyof typeof SQL
  readonly sql: (typeof SQL)['postgres']
  readonly cluster: Cluster
  login(node?: string): { host: string; port: number; user: string; password: string; database: string }
  options(more?: AttachOptions): AttachOptions
}

/** Returns statements that run before the replica is paused. */
type Prepare = (engine: Servers['engine']) => readonly string[]

export function describeEachEngine(name: string, body: (servers: Servers) => void, prepare?: Prepare): void {
  describe(`${name}, on PostgreSQL`, () => body(useServers('postgres', prepare)))
  describeFlavor('mysql', name, () => body(useServers('mysql', prepare)))
}

export function useServers(engine: Servers['engine'], prepare?: Prepare): Servers {
  let cluster: Cluster

  beforeAll(async () => {
    cluster = await (engine === 'mysql' ? startMysqlCluster({ flavor: 'mysql', replicas: 1 }) : startCluster({ replicas: 1 }))
    await cluster.query('primary', 'CREATE TABLE notes (id int PRIMARY KEY)')
    await cluster.query('primary', 'CREATE TABLE here (node varchar(9) PRIMARY KEY)')
    await cluster.query('primary', "INSERT INTO here VALUES ('replica')")
    for (const text of prepare?.(engine) ?? []) await cluster.query('primary', text)
    await cluster.caughtUp()
    await cluster.pause(REPLICA)
    await cluster.query('primary', "UPDATE here SET node = 'primary'")
  }, MYSQL_START_MS)
  afterAll(() => cluster?.close())

  return {
    engine,
    sql: SQL[engine],
    get cluster() {
      return cluster
    },
    login(node = 'primary') {
      const { hostname, port, username, password, pathname } = new URL(cluster.url(node))
      const address = { host: hostname, port: Number(port), database: pathname.slice(1) }
      return { ...address, user: username, password: decodeURIComponent(password) }
    },
    options: more => ({
      guarantee: 'read-your-writes',
      replicas: [cluster.url(REPLICA)],
      secret: SECRET,
      pollTimeoutMs: PATIENCE_MS,
      logger: { warn() {} },
      ...NEVER_STUCK,
      ...(engine === 'postgres' && { waitForCatalog: true }),
      ...more,
    }),
  }
}

export const inSession = async <T>(db: AttachedDatabase, work: () => PromiseLike<T>): Promise<T> => db.session().run(work)

/** The primary serves until Tidemark has compared the servers' settings. */
export async function expectOnReplica(db: AttachedDatabase, read: () => PromiseLike<unknown>, more = {}): Promise<void> {
  await expect.poll(() => inSession(db, read)).toEqual([{ node: 'replica', ...more }])
}

let lastId = 0
export const newId = (): number => ++lastId
