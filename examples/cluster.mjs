// Starts a cluster for the examples: a primary and a lagging replica. It needs only this package's development dependencies.
// `node examples/cluster.mjs [lag in ms]`. The default lag is two seconds.
import { readFileSync } from 'node:fs'
import { startCluster } from 'tidemark/testing'

const cluster = await startCluster({ replicas: 1 })
const tables = [
  'create table photos (id int generated always as identity primary key, author text not null, caption text not null)',
  'create table authors (name text primary key, motto text)',
  'create table visits (seen_at timestamptz)',
  'create table orders (id serial primary key, user_id text, item text, paid boolean not null default false)',
  'create table api_keys (hash text primary key, user_id text not null, last_used_at timestamptz)',
  "insert into api_keys values (encode(sha256('key-of-ada'), 'hex'), 'ada')",
  "create table editors as select text 'ada' as name",
  // The table for the logins of express-session.ts.
  ...readFileSync(new URL('table.sql', import.meta.resolve('connect-pg-simple')), 'utf8')
    .split(';')
    .filter(sql => sql.trim()),
]
for (const sql of tables) await cluster.query('primary', sql)
await cluster.caughtUp()
await cluster.lag('replica-1', Number(process.argv[2] ?? 2_000))

console.log(`export PRIMARY_URL=${cluster.url('primary')}`)
console.log(`export REPLICA_URL=${cluster.url('replica-1')}`)
console.log('export TIDEMARK_SECRET=only-for-trying-things-out')
console.log('# Paste these lines into another terminal. Ctrl-C ends the cluster and removes it.')

// An open cluster does not keep the process alive, but this does.
setInterval(() => {}, 60_000)
