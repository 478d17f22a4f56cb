/**
 * Runs the same pages on each stack that the manual lists: with the library's own pool, in a dry run, and by the recipe.
 * The server, the process and the application's set-up each have another time zone. The servers count the reads.
 */
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import type { Stats } from '../../src/core/events/stats.ts'
import { Browser } from '../examples/browser.ts'
import { INSTALL_TIMEOUT_MS, type InstalledExample, installExample } from '../examples/install-example.ts'
import { SECRET, until } from '../support/database.ts'
import { describeFlavor, MYSQL_START_MS } from '../support/mysql-flavors.ts'
import { build, type Runtime, start } from './application.ts'
import { type CountingServers, startMysql, startPostgres } from './counting-servers.ts'

/** `module` is a file of `app/src/stacks`. */
type Stack = readonly [name: string, module: string, runtime?: Runtime]

const ADAPTERS: readonly Stack[] = [
  ['Knex 2.5', 'knex-2'],
  ['Knex 3.1', 'knex-3.1'],
  ['Knex 3.3', 'knex-3.3'],
  ['Lucid 22', 'lucid'],
  ['Sequelize 6', 'sequelize'],
  ['TypeORM 0.3', 'typeorm-0.3'],
  ['TypeORM 1', 'typeorm-1'],
]
const RECIPES: readonly Stack[] = [
  ['Drizzle', 'drizzle'],
  ['Drizzle on Bun 1.5', 'drizzle', 'bun'],
  ['Drizzle on Deno 2', 'drizzle', 'deno'],
  ['Knex 3.3, copied recipe', 'knex-copied'],
  ['Knex 3.3, connectionPool', 'knex-connection-pool'],
  ['Kysely', 'kysely'],
  ['MikroORM 7', 'mikro-orm'],
  ['pg-promise', 'pg-promise'],
  ['Prisma 6', 'prisma-6'],
  ['Prisma 7', 'prisma-7'],
  ['Prisma 8', 'prisma-8'],
  ['Sequelize 6, copied recipe', 'sequelize-copied'],
  ['TypeORM 1, copied recipe', 'typeorm-copied'],
]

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
let servers: CountingServers
let lastId = 1
const table: Record<string, Record<string, number>> = {}

beforeAll(async () => {
  app = await installExample(join(import.meta.dirname, 'app'))
  await build(app)
}, INSTALL_TIMEOUT_MS)

afterAll(async () => {
  console.table(table)
  await app?.remove()
})

describe('stacks, on PostgreSQL', () => {
  testStacks('PostgreSQL', startPostgres, [...ADAPTERS, ...RECIPES])

  test('a lone SET ROLE lasts for a session, and gets the next statement of other work refused', async () => {
    const output = await app.run(process.execPath, ['dist/lone-statements.js', servers.cluster.url('primary')])
    expect(output).toContain(JSON.stringify(Array(3).fill(['pg_monitor', 'TIDEMARK_CONFIGURATION'])))
  })
})
describeFlavor('mysql', 'stacks', () => testStacks('MySQL', startMysql, ADAPTERS))

function testStacks(engine: string, startServers: () => Promise<CountingServers>, stacks: readonly Stack[]): void {
  beforeAll(async () => {
    servers = await startServers()
    return () => servers.cluster.close()
  }, MYSQL_START_MS)

  test.for(stacks)('%s: equal rows, reads on the replica as predicted, no missed write', ([name, module, runtime]) =>
    checkStack(`${name}, ${engine}`, module, runtime),
  )
}

async function checkStack(name: string, module: string, runtime: Runtime | undefined): Promise<void> {
  const origin = await start(app, module, runtime ?? 'node')
  await command(origin, '/own-pool', servers.cluster.url('primary'))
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
}

async function command(origin: string, path: string, argument: unknown): Promise<void> {
  const response = await fetch(origin + path, { method: 'POST', body: JSON.stringify(argument) })
  expect(await response.text()).toBe('null')
}

/** Makes the visits. Resolves to the share of their reads that `db.stats()` gives to replicas, or would give. */
type Site = (visits: readonly Visit[]) => Promise<number>

/** Lets the application follow its recipe. From now on, each page must show `rows`. */
async function adopt(origin: string, rows: unknown, useReplicas: boolean): Promise<Site> {
  const urls = { primary: servers.cluster.url('primary'), replicas: [servers.cluster.url(REPLICA)] }
  // A busy machine must not make the replica unusable.
  await command(origin, '/recipe', { ...urls, guarantee: 'read-your-writes', secret: SECRET, useReplicas, pollTimeoutMs: 30_000 })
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
  const count = async () => ({
    primary: await servers.calls('primary', '.'),
    replica: await servers.calls(REPLICA, 'from \\S*events'),
  })
  let [claimed, onReplica, onPrimary] = [0, 0, 0]
  for (let round = 0; round < ROUNDS; round++) {
    // The precondition: Tidemark has looked up the names, and sees no lag. The primary also writes WAL by itself.
    await until(async () => (await site(['API client'])) === 1, 'a replica could serve an API client')
    const before = await count()
    claimed += await site(visits)
    const after = await count()
    onPrimary += after.primary - before.primary
    onReplica += after.replica - before.replica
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
  await servers.cluster.pause(REPLICA)
  onTestFinished(() => servers.cluster.resume(REPLICA))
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
  await until(visitorMisses, 'the paused replica served a visitor')
}
