/**
 * Goes through the server's own catalog, and compares each read that a replica may serve with the primary's answer. The replica
 * differs in all that is local. So this test finds a missing name without a list of ours, also in a new release of PostgreSQL.
 */
import pg from 'pg'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { readCatalog } from '../../../proof/fuzz/sql/read-catalog.ts'
import { buildCatalog, loadParser, StatementCache } from '../../../src/engines/postgres/statement/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { type FakeClock, faketimeMissing, restartWithClock } from '../../support/fake-clock.ts'

/** These differ from call to call on any server. */
const RANDOM = /^(random|random_normal|array_shuffle|array_sample|gen_random_uuid|uuidv4)$/
/** Applications call these to learn which server has answered. */
const WHICH_SERVER = /^(inet_(server|client)_(addr|port)|pg_is_in_recovery|pg_last_\w+|pg_(is|get)_wal_replay_pause\w+)$/

const SCHEMA = `
  create schema probes; create table orders (id serial primary key, note text); create unlogged table scratch (id int);
  insert into orders (note) select 'a' from generate_series(1, 5000); insert into scratch values (1);
  delete from orders where id > 4000; create publication everything for table orders`

/** Arguments by their type. An argument with several values is tried with each. Any other type gets NULL. */
const RELATIONS = ['orders', 'orders_pkey', 'orders_id_seq', 'scratch']
const VALUES: Record<string, readonly string[]> = {
  regclass: RELATIONS.map(name => `'${name}'::regclass`),
  oid: [...RELATIONS.map(name => `'${name}'::regclass::oid`), '1::oid', '10::oid', '1663::oid'],
  text: ["'orders'::text", "'select'::text", "'work_mem'::text", "'UTC'::text", "'max_connections'::text"],
  name: ["'postgres'::name"],
  xid: ["'3'::xid"],
  boolean: ['true'],
  anyelement: ['1'],
  anyarray: ['array[1, 2]'],
  '"any"': ['1'],
  'double precision': ['0.001::float8'],
  interval: ["'1 ms'::interval"],
  ...Object.fromEntries(['smallint', 'integer', 'bigint', 'numeric'].map(type => [type, [`1::${type}`]])),
  ...Object.fromEntries(
    ['date', 'timestamp without time zone', 'timestamp with time zone'].map(type => [type, [`'2020-02-02'::${type}`]]),
  ),
}

const FUNCTIONS = `
  select proname as name, oid::regproc::text as path, provolatile = 'i' as is_immutable, pronamespace::regnamespace::text as schema,
    array(select type::regtype::text from unnest(proargtypes) type) as types
  from pg_proc where oid < 16384 and prokind = 'f' and not 'internal'::regtype = any (proargtypes || prorettype)`
const TABLES = `
  select relname as name, oid::regclass::text as path,
    array(select attname::text from pg_attribute where attrelid = c.oid and relkind = 'r' and (attnum > 0 or c.oid >= 16384)) as columns
  from pg_class c where relkind in ('r', 'v', 'S')`

interface Probe {
  readonly name: string
  readonly way: 'directly' | 'in a view' | 'in a function'
  readonly text: string
}

/** Far enough for another date, and for daylight saving time. */
const HALF_YEAR_SECONDS = 182 * 86_400

let cluster: Cluster
let clock: FakeClock | undefined
let primary: pg.Client
let replica: pg.Client
let worker: pg.Client
const probes: Probe[] = []

beforeAll(async () => {
  if (faketimeMissing) return
  await loadParser()
  cluster = await startCluster({ replicas: 1, settings: { autovacuum: 'off', track_commit_timestamp: 'on' } })
  clock = await restartWithClock(cluster, 'replica-1', HALF_YEAR_SECONDS)
  primary = await connect('primary')
  worker = await connect('primary')
  replica = await connect('replica-1')
  await primary.query(SCHEMA)
  await addProbes()
  await cluster.caughtUp()
  await makeServersDiffer()
}, 300_000)

afterAll(async () => {
  await Promise.all([primary?.end(), replica?.end(), worker?.end()])
  await cluster?.close()
  clock?.[Symbol.dispose]()
})

async function connect(node: string): Promise<pg.Client> {
  const client = new pg.Client(cluster.url(node))
  await client.connect()
  return client
}

async function addProbes(): Promise<void> {
  const [functions, tables] = [await primary.query(FUNCTIONS), await primary.query(TABLES)]

  for (const { name, schema, types, is_immutable } of functions.rows) {
    const choices: (readonly string[])[] = types.map((type: string) => VALUES[type] ?? [`null::${type}`])
    const count = is_immutable ? 1 : Math.max(1, ...choices.map(values => values.length))
    for (let at = 0; at < count; at++) {
      const text = `select ${schema}."${name}"(${choices.map(values => values[at % values.length])})::text`
      // PostgreSQL itself relies on this label, and may compute the value once for a view's plan.
      if (is_immutable) probes.push({ name, way: 'directly', text })
      else await addInEachWay(name, text, at === 0)
    }
  }

  for (const { name, path, columns } of tables.rows) {
    probes.push({ name, way: 'directly', text: `select * from ${path}` })
    await addInEachWay(name, `select (t.*)::text from ${path} t`, true)
    for (const column of columns) await addInEachWay(`${name}.${column}`, `select "${column}"::text from ${path}`, true)
  }
}

async function addInEachWay(name: string, text: string, wraps: boolean): Promise<void> {
  probes.push({ name, way: 'directly', text })
  if (!wraps) return

  const id = probes.length
  const wrappers = `create view probes.v${id} as ${text};
    create function probes.f${id}() returns setof text stable language sql as $$ ${text} $$`
  // The server refuses a few calls wherever they stand, such as those of trigger functions.
  if (!(await primary.query(wrappers).then(Boolean, () => false))) return
  probes.push(
    { name, way: 'in a view', text: `table probes.v${id}` },
    { name, way: 'in a function', text: `select probes.f${id}()` },
  )
}

/** Nothing here commits a transaction, so the replica has all that a fence could ask for. */
async function makeServersDiffer(): Promise<void> {
  await cluster.pause('replica-1')
  await replica.query("alter system set work_mem = '5MB'")
  await replica.query('select pg_reload_conf()')
  await primary.query("select pg_create_physical_replication_slot('spare'), nextval('orders_id_seq')")
  await primary.query('vacuum freeze')
  await primary.query('listen news; prepare kept as select 1; declare held cursor with hold for select 1')
  await worker.query('begin; select pg_advisory_lock(1); select from orders for update')
}

async function answerOf(client: pg.Client, text: string): Promise<string> {
  try {
    const { rows } = await client.query({ text, rowMode: 'array', types: { getTypeParser: () => String } })
    return rows.map(String).sort().join('\n')
  } catch (error) {
    if (error instanceof pg.DatabaseError) return `error ${error.code}`
    throw error
  }
}

test('each function and system view that a replica may serve has the answer of the primary', { timeout: 600_000 }, async ({
  skip,
}) => {
  skip(faketimeMissing !== undefined, faketimeMissing)
  const catalog = buildCatalog(await readCatalog(primary))
  const cache = new StatementCache()
  const differences = new Set<string>()
  const ofClock = new Set<string>()
  const compared = new Set<string>()

  for (const { name, way, text } of probes) {
    const { verdict, use } = cache.get(text).classifyWith(catalog)
    // A setting that is read by name is compared before each such read.
    if (!verdict.allowed || use.readsSettings.length > 0 || RANDOM.test(name) || WHICH_SERVER.test(name)) continue

    compared.add(name)
    const [expected, observed] = await Promise.all([answerOf(primary, text), answerOf(replica, text)])
    if (observed !== expected) (use.usesClock ? ofClock : differences).add(`${name} ${way}`)
  }

  console.log(`${new Set(probes.map(({ name }) => name)).size} names in ${probes.length} reads, ${compared.size} names offloaded`)
  expect([...differences]).toEqual([])
  expect(compared.size).toBeGreaterThan(2_000)
  expect([...ofClock]).toEqual(expect.arrayContaining(['now directly', 'age in a function', 'timeofday in a view']))
})
