/**
 * Runs the same pages on each stack that the manual lists: with the library's own pool, in a dry run, and by the recipe.
 * The server, the process and the application's set-up each have another time zone. The servers count the reads.
 */
import { join } from 'node:path'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import type { Stats } from '../../src/core/events/stats.js'
import { type Cluster, startCluster } from '../../src/testing/index.js'
import { Browser } from '../examples/browser.js'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample } from '../examples/install-example.js'
import { SECRET, until } from '../support/database.js'
import { build, type Runtime, start } from './application.js'

/** `module` is a file of `app/src/stacks`. */
const STACKS: readonly (readonly [name: string, module: string, runtime?: Runtime])[] = [
  ['Drizzle', 'drizzle'],
  ['Drizzle on Bun 1.3', 'drizzle', 'bun'],
  ['Drizzle on Deno 2', 'drizzle', 'deno'],
  ['Knex 2.5', 'knex-2'],
  ['Knex 3.1', 'knex-3.1'],
  ['Knex 3.3', 'knex-3.3'],
  ['Knex 3.3, connectionPool', 'knex-connection-pool'],
  ['Kysely', 'kysely'],
  ['MikroORM 7', 'mikro-orm'],
  ['pg-promise', 'pg-promise'],
  ['Prisma 6', 'prisma-6'],
  ['Prisma 7', 'prisma-7'],
  ['Prisma 8', 'prisma-8'],
  ['Sequelize 6', 'sequelize'],
  ['TypeORM', 'typeorm'],
]

const SCHEMA = `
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
const REPLICA = 'replica-1'
const PAGE = '/events/1'
const NO_ROWS = '[]'
const ROUNDS = 5
const AUTHORS = 4

/** Each visit makes one read. An API client has credentials and no token. */
type Visit = 'author' | 'visitor' | 'API client' | 'plain transaction'
const GETS: readonly Visit[] = ['author', 'visitor', 'author', 'visitor', 'author', 'visitor']
const MIX: readonly Visit[] = ['API client', 'author', 'visitor', 'author', 'visitor', 'plain transaction']

let app: InstalledExample
let cluster: Cluster
let lastId = 1
const table: Record<string, Record<string, number>> = {}

beforeAll(async () => {
  app = await installExample(join(import.meta.dirname, 'app'))
  await build(app)
  const settings = { shared_preload_libraries: 'pg_stat_statements', timezone: 'America/New_York', autovacuum: 'off' }
  cluster = await startCluster({ replicas: 1, settings })
  await cluster.query('primary', SCHEMA)
}, INSTALL_TIMEOUT_MS)

afterAll(async () => {
  console.table(table)
  await Promise.all([cluster?.close(), app?.remove()])
})

test.for(STACKS)('%s: equal rows, reads on the replica as predicted, no missed write', async ([name, module, runtime]) => {
  const origin = await start(app, module, runtime ?? 'node')
  await command(origin, '/own-pool', cluster.url('primary'))
  const rows = await new Browser(origin).get(PAGE)
  expect(rows).toMatch(/2024-0.*gulls/s)

  const dryRun = await measure(await adopt(origin, rows, false), MIX)
  const site = await adopt(origin, rows, true)
  const gets = await measure(site, GETS)
  const mixed = await measure(site, MIX)
  table[name] = {
    'GETs on replica, %': gets.share,
    "primary's statements a read": gets.statementsPerRead,
    'mix on replica, %': mixed.share,
    'predicted, %': dryRun.claimed,
  }
  expect(gets.share).toBeGreaterThanOrEqual(90)
  expect(dryRun.share).toBe(0)
  expect(Math.abs(dryRun.claimed - mixed.share)).toBeLessThanOrEqual(10)

  await expectNoMissedWrite(origin)
})

async function command(origin: string, path: string, argument: unknown): Promise<void> {
  const response = await fetch(origin + path, { method: 'POST', body: JSON.stringify(argument) })
  expect(await response.text()).toBe('null')
}

/** Makes the visits. Resolves to the share of their reads that `db.stats()` gives to replicas, or would give. */
type Site = (visits: readonly Visit[]) => Promise<number>

/** Lets the application follow its recipe. From now on, each page must show `rows`. */
async function adopt(origin: string, rows: unknown, useReplicas: boolean): Promise<Site> {
  const servers = { primary: cluster.url('primary'), replicas: [cluster.url(REPLICA)] }
  // A busy machine must not make the replica unusable.
  await command(origin, '/recipe', { ...servers, secret: SECRET, useReplicas, pollTimeoutMs: 30_000 })
  const author = new Browser(origin)
  await author.post(`/events/${++lastId}?transaction`, {})
  return async visits => {
    const before = await readsOf(origin)
    for (const visit of visits) {
      const browser = visit === 'author' ? author : new Browser(origin, visit === 'API client' ? { authorization: 'key' } : {})
      expect(await browser.get(visit === 'plain transaction' ? `${PAGE}?transaction` : PAGE)).toBe(rows)
    }
    const after = await readsOf(origin)
    return 1 - (after.needPrimary - before.needPrimary) / (after.total - before.total)
  }
}

async function readsOf(origin: string): Promise<{ readonly total: number; readonly needPrimary: number }> {
  const { total, onPrimary } = (await new Browser(origin).get('/reads')) as Stats['reads']
  const others = Object.entries(onPrimary).filter(([reason]) => reason !== 'replicas-off')
  return { total, needPrimary: others.reduce((sum, [, count]) => sum + count, 0) }
}

/** The replica's share in percent, as the replica and as Tidemark count it. The primary's statements include the polls. */
async function measure(site: Site, visits: readonly Visit[]): Promise<Record<'share' | 'claimed' | 'statementsPerRead', number>> {
  const calls = async (node: string, pattern: string) => {
    const text = `select sum(calls) from pg_stat_statements where query ~* '${pattern}' and query !~ 'pg_stat_statements'`
    return Number((await cluster.query(node, text))[0]!.sum)
  }
  let [claimed, onReplica, onPrimary] = [0, 0, 0]
  for (let round = 0; round < ROUNDS; round++) {
    // The precondition: Tidemark has looked up the names, and sees no lag. The primary also writes WAL by itself.
    await until(async () => (await site(['API client'])) === 1, 'a replica could serve an API client', 30_000)
    await Promise.all(cluster.nodes.map(node => cluster.query(node, 'select pg_stat_statements_reset()')))
    claimed += await site(visits)
    onPrimary += await calls('primary', '')
    onReplica += await calls(REPLICA, 'from \\S*events')
  }
  const reads = ROUNDS * visits.length
  return {
    share: Math.round((100 * onReplica) / reads),
    claimed: Math.round((100 * claimed) / ROUNDS),
    statementsPerRead: Number((onPrimary / reads).toFixed(2)),
  }
}

/** The authors write, and then read, in one tick with a visitor who comes first. Half of them write in a transaction. */
async function expectNoMissedWrite(origin: string): Promise<void> {
  await cluster.pause(REPLICA)
  onTestFinished(() => cluster.resume(REPLICA))
  const place = (n: number) => `?place=${n}&count=${AUTHORS + 1}`
  const authors = Array.from({ length: AUTHORS }, (_, n) => ({ browser: new Browser(origin), id: ++lastId, query: place(n + 1) }))
  const visit = () => new Browser(origin).get(`/events/${lastId}${place(0)}`)
  const write = ({ browser, id, query }: (typeof authors)[number]) =>
    browser.post(`/events/${id}${query}${id % 2 === 0 ? '&transaction' : ''}`, {})
  await Promise.all([visit(), ...authors.map(write)])

  // A batch is a new statement, which the primary serves at first. So go on until the control holds: the visitor misses.
  const visitorMisses = async () => {
    const reads = authors.map(({ browser, id, query }) => browser.get(`/events/${id}${query}`))
    const [ofVisitor, ...seen] = await Promise.all([visit(), ...reads])
    expect(seen).toEqual(authors.map(({ id }) => expect.stringContaining(`id: ${id},`)))
    return ofVisitor === NO_ROWS
  }
  await until(visitorMisses, 'the paused replica served a visitor', 30_000)
}
