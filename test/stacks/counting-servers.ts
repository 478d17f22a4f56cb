/** A primary and a replica with the table `events`. Both count the statements that they run. */
import { type Cluster, startCluster, startMysqlCluster } from '../../src/testing/index.ts'

export interface CountingServers {
  readonly cluster: Cluster
  /** How many statements that match the regular expression the node has run so far. */
  calls(node: string, pattern: string): Promise<number>
}

const POSTGRES_SCHEMA = `
  create extension pg_stat_statements;
  create schema shop;
  create function shop.shop_name() returns text stable language sql as $$ select 'harbour' $$;
  create type tide as enum ('low', 'high');
  create table events (
    id int primary key, day date, at timestamptz, wall timestamp, price numeric(30, 2), big bigint,
    tags text[], days date[], span interval, seats int4range, tides tide[]
  );
  insert into events values (
    1, '2024-03-01', '2024-03-01 20:00Z', '2024-03-01 00:30', 12345678901234567890.10, 9007199254740993,
    '{gulls,"a, b"}', '{2024-03-01,2024-07-01}', '1 day 2 hours', '[1,5)', '{low,high}'
  )`

const MYSQL_SCHEMA = [
  'create table events (id int primary key, day date, at timestamp null, wall datetime, price decimal(30, 2), big bigint, tags json)',
  `insert into events values (
    1, '2024-03-01', '2024-03-01 20:00', '2024-03-01 00:30', 12345678901234567890.10, 9007199254740993, '["gulls", "a, b"]'
  )`,
]

export async function startPostgres(): Promise<CountingServers> {
  const settings = { shared_preload_libraries: 'pg_stat_statements', timezone: 'America/New_York', autovacuum: 'off' }
  const cluster = await startCluster({ replicas: 1, settings })
  await cluster.query('primary', POSTGRES_SCHEMA)
  return counting(
    cluster,
    "select sum(calls) as calls from pg_stat_statements where query ~* $1 and query !~ 'pg_stat_statements'",
  )
}

export async function startMysql(): Promise<CountingServers> {
  const settings = { default_time_zone: '-05:00', general_log: 'ON', log_output: 'TABLE' }
  const cluster = await startMysqlCluster({ flavor: 'mysql', replicas: 1, settings })
  for (const text of MYSQL_SCHEMA) await cluster.query('primary', text)
  return counting(
    cluster,
    `select count(*) as calls from mysql.general_log where command_type in ('Query', 'Execute')
      and regexp_like(convert(argument using utf8mb4), ?, 'i') and argument not like '%general_log%'`,
  )
}

async function counting(cluster: Cluster, text: string): Promise<CountingServers> {
  await cluster.caughtUp()
  return { cluster, calls: async (node, pattern) => Number((await cluster.query(node, text, [pattern]))[0]?.calls) }
}
