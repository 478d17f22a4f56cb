// The habits on PostgreSQL. Each pool has its own database, by which its backends are told apart even behind PgBouncer.
import pg from 'pg'
import { startCluster } from '../../dist/testing/index.js'
import { postgresOf } from '../machine.mjs'
import { pgBouncerMissing, startPgBouncer } from '../proxy/pgbouncer.mjs'
import { runTimes } from '../proxy/processes.mjs'
import { library, PLAIN, proxy, WAYS } from '../relief/ways.mjs'
import { postmasterOf } from '../relief.mjs'
import { DEFAULTS, OWNERS, ownerOf, ROWS, transaction } from './workload.mjs'

const tableNamed = name => `
  create table ${name} (id int primary key, owner text, body text, updated_at timestamptz);
  insert into ${name} select n, 'u' || n % ${OWNERS}, md5(n::text), now() from generate_series(0, ${ROWS - 1}) n;
  create index on ${name} (owner, id);`

const SCHEMA = `${['notes', 'secrets', 'stamped'].map(tableNamed).join('')}
  create view recent as select * from notes where updated_at is not null;
  create function me() returns text stable language sql as $$ select current_setting('app.name') $$;
  alter table secrets enable row level security;
  create policy own on secrets using (owner = me());
  grant select on secrets to member;
  create function stamp() returns trigger language plpgsql as $$ begin new.updated_at = now(); return new; end $$;
  create trigger stamp before update on stamped for each row execute function stamp();
  analyze`

const list = (table, row) => [`select * from ${table} where owner = $1 order by id desc limit 20`, [ownerOf(row)]]
const edit = (table, row) => [`update ${table} set body = $2 where id = $1`, [row, `edit ${row}`]]
const signIn = row => ["select set_config('role', 'member', true), set_config('app.name', $1, true)", [ownerOf(row)]]

const HABITS = {
  'read of a table': (pool, row) => pool.query(...list('notes', row)),
  'read of a view': (pool, row) => pool.query(...list('recent', row)),
  'read with a policy': (pool, row) => transaction(pool.connect(), signIn(row), list('secrets', row)),
  write: (pool, row) => pool.query(...edit('notes', row)),
  'write with a trigger': (pool, row) => pool.query(...edit('stamped', row)),
  'transaction with a trigger': (pool, row) => transaction(pool.connect(), list('stamped', row), edit('stamped', row)),
}

const OPTIONS = { ...DEFAULTS, waitForCatalog: true }

const POOLS = {
  Plain: WAYS[PLAIN],
  Control: WAYS[PLAIN],
  'Replicas off': urls => library(urls, { ...OPTIONS, useReplicas: false }),
  'Replicas on': urls => library(urls, OPTIONS),
}

/** A pooler belongs in front of the proxy, so these have only direct connections. */
const PROXIES = {
  'Proxy, off': urls => proxy(urls, ['--no-replicas']),
  'Proxy, on': WAYS['proxy, latest'],
}

export async function postgresStack(defer, { isPooled }) {
  if (isPooled && pgBouncerMissing !== undefined) throw new Error(pgBouncerMissing)

  const cluster = await startCluster({ replicas: 1, settings: { fsync: 'on', autovacuum: 'off', max_connections: '200' } })
  defer(() => cluster.close())
  await cluster.query('primary', 'create role member')

  const pooler = isPooled ? await startPgBouncer(cluster.url('primary'), 'transaction') : undefined
  defer(() => pooler?.stop())
  const urls = [pooler?.url ?? cluster.url('primary'), cluster.url('replica-1')]
  const postmaster = await postmasterOf(cluster)

  const pools = []
  for (const [name, open] of Object.entries(isPooled ? POOLS : { ...POOLS, ...PROXIES })) {
    const database = `pool_${pools.length}`
    await createDatabase(cluster, database)
    const way = await open(urls.map(url => withDatabase(url, database)))
    defer(way.close)
    pools.push({ name, run: (habit, row) => habit(way.pool, row), watch: () => watchBackends(cluster, postmaster, database) })
  }
  return { version: `PostgreSQL ${await postgresOf(cluster)}`, habits: HABITS, pools }
}

const withDatabase = (url, database) => Object.assign(new URL(url), { pathname: database }).href

async function createDatabase(cluster, database) {
  await cluster.query('primary', `create database ${database}`)
  const admin = new pg.Pool({ connectionString: withDatabase(cluster.url('primary'), database) })
  await admin.query(SCHEMA).finally(() => admin.end())
  await cluster.caughtUp()
}

function watchBackends(cluster, postmaster, database) {
  const before = runTimes(postmaster)
  return async () => {
    const backends = await cluster.query('primary', 'select pid::text from pg_stat_activity where datname = $1', [database])
    const own = [...runTimes(postmaster)].filter(([child]) => backends.some(({ pid }) => pid === child))
    return own.reduce((sum, [child, us]) => sum + us - (before.get(child) ?? 0), 0)
  }
}
