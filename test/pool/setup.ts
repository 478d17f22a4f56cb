import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import pg from 'pg'
import type { TidemarkConfig } from '../../src/engines/postgres/config.ts'
import { type Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import type { Outcome } from '../../src/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { until, warm } from '../support/database.ts'
import { BEYOND_PATIENCE_MS, PATIENCE_MS } from '../support/patience.ts'
import { afterChecks } from '../support/replicas.ts'

export interface Setup {
  readonly cluster: Cluster
  readonly db: Tidemark
  /** A plain pool of each node, for looking behind Tidemark's back. */
  readonly plain: Readonly<Record<string, pg.Pool>>
  /** The name of the node that answers `inet_server_port()` with this. */
  nodeAt(port: number): string
  /** The node on which this queryable's next read runs. */
  nodeOf(queryable: { query(text: string): Promise<pg.QueryResult> }): Promise<string>
  /** Resolves when all of Tidemark's connections are idle: nothing is checked out behind the facade. */
  nothingLeased(): Promise<void>
  /** Rejects when a connection of Tidemark's to the primary stays in a transaction. */
  nobodyInTransaction(): Promise<void>
  terminate(processId: number): Promise<void>
  close(): Promise<void>
}

/** A cluster of a primary and two replicas, and a Tidemark on it whose nodes are called as the cluster's. */
export async function setUp(config: Partial<TidemarkConfig> = {}): Promise<Setup> {
  const cluster = await startCluster({ replicas: 2 })
  const node = (name: string) => ({ url: cluster.url(name), name })
  const db = await tidemark({
    guarantee: 'read-your-writes',
    primary: node('primary'),
    replicas: cluster.replicas.map(node),
    secret: 'only for tests, sixteen bytes and more',
    pool: { max: 5, idleTimeoutMillis: BEYOND_PATIENCE_MS },
    pollTimeoutMs: PATIENCE_MS,
    logger: { warn: () => {} },
    ...config,
  })
  await warm(db, 'select inet_server_port(), 0::int')
  const plain = Object.fromEntries(
    cluster.nodes.map(name => [name, new pg.Pool({ connectionString: cluster.url(name), max: 5 })] as const),
  )
  const nodeAt = (port: number) => cluster.nodes.find(name => new URL(cluster.url(name)).port === String(port))!
  const leased = () => db.pool.totalCount - db.pool.idleCount + db.pool.waitingCount
  return {
    cluster,
    db,
    plain,
    nodeAt,
    nodeOf: async queryable => {
      const { result } = await afterChecks(() => queryable.query('select inet_server_port() as port'))
      return nodeAt(result.rows[0].port)
    },
    nothingLeased: () => until(() => leased() === 0, 'all leased connections are back'),
    nobodyInTransaction: () => {
      const none = async () => {
        const open = "application_name = 'tidemark' and state like 'idle in transaction%'"
        return (await plain.primary!.query(`select from pg_stat_activity where ${open}`)).rowCount === 0
      }
      // A connection that is being closed disappears. One in a pool outlasts the wait.
      return until(none, 'no connection was left in a transaction')
    },
    terminate: async processId => void (await plain.primary!.query('select pg_terminate_backend($1)', [processId])),
    close: async () => {
      await Promise.all(Object.values(plain).map(pool => pool.end()))
      await db.close()
      await cluster.close()
    },
  }
}

/** Tables, functions and a trigger for notes, known to all nodes. */
export async function createNotes({ cluster, db }: Setup): Promise<void> {
  await db.pool.query('create table notes (id serial primary key, text text not null unique)')
  await db.pool.query('create table parents (id int primary key)')
  await db.pool.query('create table children (parent int references parents deferrable initially deferred)')
  await db.pool.query(`
    create table slow (id int);
    create function sleep() returns trigger language plpgsql as $$ begin perform pg_sleep(60); return null; end $$;
    create constraint trigger sleep after insert on slow deferrable initially deferred for each row execute function sleep()`)
  await db.pool.query(
    'create function add_note(note text) returns int language sql as $$ insert into notes (text) values (note) returning id $$',
  )
  await cluster.caughtUp()
  await warm(db, "select count(*) from notes, slow where text = ''")
}

/** Checks a client out, and always releases it. */
export async function withClient<T>(pool: pg.Pool, work: (client: pg.PoolClient) => Promise<T>): Promise<T> {
  const client = await pool.connect()
  try {
    return await work(client)
  } finally {
    client.release()
  }
}

/** The rows that a callback was given. */
export function called<R = unknown>(run: (done: (error: Error, result: pg.QueryResult) => void) => void): Promise<R[]> {
  return new Promise((resolve, reject) => {
    run((error, result) => (error ? reject(error) : resolve(result.rows as R[])))
  })
}

/** DDL is noticed a moment later: until then a new table is unknown, and read from the primary. */
export async function knowsTable(db: Tidemark, table: string): Promise<void> {
  const isReadFromReplica = async () => {
    const session = db.session()
    await session.query(`select count(*) from ${table}`)
    return session.lastOutcome?.node !== 'primary'
  }
  await until(isReadFromReplica, `${table} was read from a replica`)
}

/** The nodes that served the reads which Tidemark routed while `work` ran. */
export async function nodesServing(work: () => Promise<unknown>): Promise<string[]> {
  const nodes: string[] = []
  const listener = (message: unknown) => void nodes.push((message as Outcome).node)
  subscribe('tidemark:read', listener)
  try {
    await work()
  } finally {
    unsubscribe('tidemark:read', listener)
  }
  return nodes
}
