import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { type PrimaryQuery, postgresTokenStore } from '../../src/engines/postgres/index.ts'
import type { TokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { freePort } from '../../src/testing/network/free-port.ts'
import { describeTokenStore } from './token-store-contract.ts'

const A1 = Position.at('a', 1n)
const A9 = Position.at('a', 9n)

let cluster: Cluster
let pool: pg.Pool
let query: PrimaryQuery
let tables = 0
const newTable = () => `positions_${tables++}`
const queryOf =
  (through: pg.Pool): PrimaryQuery =>
  (text, values) =>
    through.query(text, [...values])

beforeAll(async () => {
  cluster = await startCluster({ replicas: 0 })
  pool = new pg.Pool({ connectionString: cluster.url('primary'), max: 10 })
  // A crash of the server ends idle connections.
  pool.on('error', () => {})
  query = queryOf(pool)
})

afterAll(async () => {
  await pool?.end()
  await cluster?.close()
})

describeTokenStore('postgresTokenStore', {
  hasIncomplete: true,
  async open(options = {}) {
    const table = newTable()
    return [postgresTokenStore({ table, ...options })(query), postgresTokenStore({ table, ...options })(query)]
  },
  async openBroken() {
    const nowhere = new pg.Pool({ connectionString: `postgres://nobody@127.0.0.1:${await freePort()}/none` })
    return postgresTokenStore()(queryOf(nowhere))
  },
})

test('concurrent look-ups of many users are one statement, and so are their writes', async () => {
  const sent: string[] = []
  const store = postgresTokenStore({ table: newTable() })((text, values) => {
    sent.push(text)
    return query(text, values)
  })
  await store.get('the table is made')
  sent.length = 0
  const users = Array.from({ length: 500 }, (_, i) => `user ${i}`)
  await Promise.all(users.map((user, i) => store.raise(user, Position.at('a', BigInt(i)))))
  expect(sent).toHaveLength(1)
  const found = await Promise.all(users.map(user => store.get(user)))
  expect(sent).toHaveLength(2)
  expect(found).toEqual(users.map((_, i) => Position.at('a', BigInt(i))))
})

test('PostgreSQL keeps the plan of the look-up, and that plan uses the index', async () => {
  const table = newTable()
  const filling = postgresTokenStore({ table })(query)
  await Promise.all(Array.from({ length: 1_000 }, (_, i) => filling.raise(`user ${i}`, A1)))
  await pool.query(`ANALYZE ${table}`)
  const client = await pool.connect()
  try {
    const store = postgresTokenStore({ table })((text, values) => client.query({ name: 'look_up', text }, [...values]))
    for (let i = 0; i < 10; i++) expect(await store.get(`user ${i}`)).toEqual(A1)
    const plan = JSON.stringify((await client.query("EXPLAIN VERBOSE EXECUTE look_up('{somebody}')")).rows)
    // A custom plan shows the parameter's value.
    expect(plan).not.toContain('somebody')
    expect(plan).toContain(`${table}_pkey`)
  } finally {
    client.release(true)
  }
})

test('processes that store positions of the same users at once do not deadlock', async () => {
  const table = newTable()
  const processes = Array.from({ length: 4 }, () => postgresTokenStore({ table })(query))
  const users = Array.from({ length: 200 }, (_, i) => `user ${i}`)
  for (let round = 1n; round <= 20n; round++) {
    const inOrder = (i: number) => (i % 2 === 0 ? users : users.toReversed())
    await Promise.all(processes.flatMap((store, i) => inOrder(i).map(user => store.raise(user, Position.at('a', round)))))
  }
  expect(await processes[0]!.get('user 7')).toEqual(Position.at('a', 20n))
})

test('after the death of a process with unstored positions, no position counts as known', async () => {
  const table = newTable()
  const store = postgresTokenStore({ table })(query)
  await store.raise('ann', A1)
  await store.incomplete!('dead', true)
  await store.incomplete!('alive', true)
  await store.expire!(Position.zero)
  expect(await rows(`SELECT count(*)::int AS n FROM ${table}`)).toEqual([{ n: 1 }])
  await pool.query(`UPDATE ${table}_missing SET reported = now() - interval '61 seconds' WHERE reporter = 'dead'`)
  await store.expire!(Position.zero)
  expect(await rows(`SELECT count(*)::int AS n FROM ${table}`)).toEqual([{ n: 0 }])
  expect(await rows(`SELECT reporter FROM ${table}_missing`)).toEqual([{ reporter: 'alive' }])
})

describe('the table', () => {
  test('is made by whoever comes first, however many come at once', async () => {
    for (let round = 0; round < 5; round++) {
      const table = newTable()
      const stores = Array.from({ length: 10 }, () => postgresTokenStore({ table })(query))
      await Promise.all(stores.map((store, i) => store.raise('ann', Position.at('a', BigInt(i)))))
      expect(await stores[0]!.get('ann')).toEqual(A9)
    }
  })

  test('is unlogged', async () => {
    const table = newTable()
    await postgresTokenStore({ table })(query).get('ann')
    expect(await rows('SELECT relpersistence FROM pg_class WHERE relname = $1', table)).toEqual([{ relpersistence: 'u' }])
  })

  test('is made again when it is gone; then nothing is known', async () => {
    const table = newTable()
    const store = postgresTokenStore({ table })(query)
    await store.raise('ann', A9)
    await pool.query(`DROP TABLE ${table}`)
    expect(await store.get('ann')).toBeUndefined()
    await pool.query(`DROP TABLE ${table}`)
    await store.raise('ann', A1)
    expect(await store.get('ann')).toEqual(A1)
    await pool.query(`DROP TABLE ${table}`)
    await store.expire?.(A1)
  })

  test('is empty after a crash: unknown, not older', async () => {
    const store = postgresTokenStore({ table: newTable() })(query)
    await store.raise('ann', A9)
    expect(await store.get('ann')).toEqual(A9)
    await cluster.kill('primary')
    await cluster.start('primary')
    expect(await store.get('ann')).toBeUndefined()
  })

  test('may have a schema, and any case', async () => {
    await pool.query('CREATE SCHEMA "Apart"')
    const store = postgresTokenStore({ table: 'Apart.Positions$1' })(query)
    await store.raise('ann', A1)
    expect(await rows('SELECT count(*)::int AS n FROM "Apart"."Positions$1"')).toEqual([{ n: 1 }])
  })

  test.each(['', 'a.b.c', '1a', 'a b', 'a"b', 'a;b', 'a\0', '.', 'a.', 'ä', 'x'.repeat(64)])('is not called %j', table => {
    expect(() => postgresTokenStore({ table })).toThrow(ConfigurationError)
  })

  test('holds no user id', async () => {
    const table = newTable()
    await postgresTokenStore({ table })(query).raise('ann@example.com', A1)
    expect(JSON.stringify(await rows(`SELECT * FROM ${table}`))).not.toContain('ann')
  })
})

describe('a user without rights', () => {
  let limited: pg.Pool
  beforeAll(async () => {
    await pool.query(`CREATE ROLE application LOGIN PASSWORD 'secret'; REVOKE CREATE ON SCHEMA public FROM public`)
    const url = new URL(cluster.url('primary'))
    url.username = 'application'
    url.password = 'secret'
    limited = new pg.Pool({ connectionString: url.href, max: 2 })
  })
  afterAll(() => limited?.end())

  test('gets the SQL to run, which fixes the problem', async () => {
    const store = postgresTokenStore({ table: newTable() })(queryOf(limited))
    const error = await failure(store.raise('ann', A1))
    expect(error).toBeInstanceOf(ConfigurationError)
    await pool.query(sqlIn(error))
    await store.raise('ann', A1)
    await store.expire?.(Position.zero)
    expect(await store.get('ann')).toEqual(A1)
  })

  test('gets the same error if the table exists, but the user may not use it', async () => {
    const table = newTable()
    await postgresTokenStore({ table })(query).raise('ann', A9)
    const store = postgresTokenStore({ table })(queryOf(limited))
    const error = await failure(store.get('ann'))
    expect(error).toBeInstanceOf(ConfigurationError)
    await pool.query(sqlIn(error))
    expect(await store.get('ann')).toEqual(A9)
  })

  test('and when the schema is missing', async () => {
    expect(await failure(postgresTokenStore({ table: 'nowhere.t' })(query).get('ann'))).toBeInstanceOf(ConfigurationError)
  })
})

test('expire goes by the time of the last raise, to a hundredth of retainMs', async () => {
  const table = newTable()
  const store = postgresTokenStore({ table, retainMs: 3_600_000 })(query)
  for (const user of ['ann', 'bob', 'cid']) await store.raise(user, A1)
  await pool.query(`UPDATE ${table} SET touched = now() - interval '59 minutes'`)
  await store.raise('ann', A1)
  const touched = await rows(`SELECT touched FROM ${table} ORDER BY touched DESC`)
  await store.raise('ann', A9)
  // A raise soon after the last one leaves the indexed column alone.
  expect(await rows(`SELECT touched FROM ${table} ORDER BY touched DESC`)).toEqual(touched)
  await store.expire?.(A9)
  expect(await known(store)).toEqual([A9, A1, A1])
  await pool.query(`UPDATE ${table} SET touched = touched - interval '2 minutes'`)
  await store.expire?.(A9)
  expect(await known(store)).toEqual([A9, undefined, undefined])
})

test('a row that is raised while it is being checked is checked again, or left alone', async () => {
  const table = newTable()
  const store = postgresTokenStore({ table, retainMs: 0 })(query)
  await store.raise('ann', A1)
  const writer = await pool.connect()
  try {
    await writer.query('BEGIN')
    await writer.query(`UPDATE ${table} SET positions = '{"a": 9}'`)
    // Does not wait for the writer either: this would hang.
    await store.expire?.(A1)
    await writer.query('COMMIT')
  } finally {
    writer.release()
  }
  expect(await store.get('ann')).toEqual(A9)
})

async function rows(text: string, ...values: unknown[]): Promise<unknown[]> {
  return (await pool.query(text, values)).rows
}

function known(store: TokenStore): Promise<(Position | undefined)[]> {
  return Promise.all(['ann', 'bob', 'cid'].map(user => store.get(user)))
}

function failure(work: Promise<unknown>): Promise<unknown> {
  return work.then(
    () => undefined,
    error => error,
  )
}

function sqlIn(error: unknown): string {
  return String((error as Error).message)
    .split('\n')
    .slice(1)
    .join('\n')
}
