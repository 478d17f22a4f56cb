import pg from 'pg'
import { afterAll, afterEach, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../src/testing/index.ts'
import { until } from '../support/database.ts'
import { lock, untilBlocked } from '../support/locks.ts'
import { BEYOND_PATIENCE_MS, PATIENCE_MS } from '../support/patience.ts'
import { withClient } from './setup.ts'

// Settings, locks and temporary objects of a client last until its next statement, and no other client sees them. Each test also runs
// on a plain pool. That shows the expected behaviour, and that the test can fail.

const TENANTS = ['a', 'b', 'c', 'd'] as const

let cluster: Cluster
let db: Tidemark
let plain: pg.Pool

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  const tenants = "array['a', 'b', 'c', 'd']"
  await cluster.query(
    'primary',
    `
    create role app login password 'sesame';
    grant pg_monitor to app;
    create table docs (id serial primary key, tenant text not null);
    insert into docs (tenant) select unnest(${tenants});
    alter table docs enable row level security;
    create policy own on docs using (tenant = current_setting('app.tenant', true));
    grant all on all tables in schema public to app;
    grant all on all sequences in schema public to app;
    grant create on schema public to app;
    create function set_tenant(t text) returns void language sql as $$ select set_config('app.tenant', t, false) $$;
    create function mislabelled(t text) returns text language sql stable as $$ select set_config('app.tenant', t, false) $$;
    create function passes_on(t text) returns text language plpgsql stable as $$ begin return mislabelled(t); end $$;
    create function spells(t text) returns text language plpgsql stable as $$
      declare r text; begin execute 'select set_' || 'config(''app.tenant'', $1, false)' into r using t; return r; end $$;
    create function "set-tenant"(t text) returns text language sql stable as $$ select mislabelled(t) $$;
    create function commented(t text) returns text language sql stable as $$ /* why */ select "set-tenant"(t) /* how */ $$;
    create procedure become(t text) language plpgsql as $$ begin perform set_config('app.tenant', t, false); end $$;
    create function take_job(id int) returns boolean language sql as $$ select pg_try_advisory_lock(id) $$`,
  )
  await cluster.caughtUp()
  const url = (name: string) => {
    const address = new URL(cluster.url(name))
    address.username = 'app'
    address.password = 'sesame'
    return address.href
  }
  db = await tidemark({
    guarantee: 'read-your-writes',
    primary: url('primary'),
    replicas: cluster.replicas.map(url),
    secret: 'only for tests, sixteen bytes and more',
    waitForCatalog: true,
    pool: { max: 8 },
  })
  plain = new pg.Pool({ connectionString: url('primary'), max: 8 })
})

afterAll(async () => {
  await plain?.end()
  await db?.close()
  await cluster?.close()
})

afterEach(() => cluster.query('primary', 'alter table docs enable row level security; delete from docs where id > 4'))

const pools: readonly (readonly [string, () => pg.Pool])[] = [
  ['a plain pool', () => plain],
  ['db.pool', () => db.pool],
  ["a session's pool", () => db.session().pool],
]

describe.each(pools)('%s', (name, pool) => {
  describe('the rows of a tenant are shown to that tenant only', () => {
    test.each([
      ['a function', (tenant: string) => `select set_tenant('${tenant}')`],
      ['a function that is labelled STABLE', (tenant: string) => `select mislabelled('${tenant}')`],
      ['one that calls such a function', (tenant: string) => `select passes_on('${tenant}')`],
      ['one that puts its statement together', (tenant: string) => `select spells('${tenant}')`],
      ['one with comments and quoted names', (tenant: string) => `select commented('${tenant}')`],
      ['set_config', (tenant: string) => `select set_config('app.tenant', '${tenant}', false)`],
      ['DO', (tenant: string) => `do $$ begin perform set_tenant('${tenant}'); end $$`],
      ['CALL', (tenant: string) => `call become('${tenant}')`],
      ['SET', (tenant: string) => `set app.tenant = '${tenant}'`],
    ])('who sets it by %s', async (_, become) => {
      const visit = (tenant: string) =>
        withClient(pool(), async client => {
          await client.query(become(tenant))
          const seen = [await client.query('select tenant from docs'), await client.query('select tenant from docs')]
          expect(seen.flatMap(({ rows }) => rows)).toEqual([{ tenant }, { tenant }])
        })
      for (let round = 0; round < 5; round++) await Promise.all(TENANTS.map(visit))
    })
  })

  test('cancelling by the process id that a client was given ends its own query', async () => {
    await cluster.query('primary', 'create table if not exists gate (); grant select on gate to public')
    const unlock = await lock({ cluster }, 'gate')
    const reads = [1, 2, 3].map(n => `select 'passed' as end, count(*) from gate as gate_${n}`)
    const running = reads.map(read =>
      withClient(pool(), async client => {
        const { rows } = await client.query('select pg_backend_pid() as pid')
        const blocked = client.query(read)
        return {
          pid: rows[0].pid as number,
          ended: blocked.then(
            result => result.rows[0].end as string,
            error => error.code as string,
          ),
        }
      }),
    )
    const [first, ...others] = await Promise.all(running)
    await untilBlocked({ cluster }, reads)
    await cluster.query('primary', `select pg_cancel_backend(${first!.pid})`)
    expect(await first!.ended.finally(unlock)).toBe('57014')
    expect(await Promise.all(others.map(({ ended }) => ended))).toEqual(['passed', 'passed'])
  })

  test('lastval and currval return the values of the calling client', async () => {
    await cluster.query('primary', 'alter table docs disable row level security')
    const clients = await Promise.all(Array.from({ length: 4 }, () => pool().connect()))
    const ids = (text: string) => Promise.all(clients.map(async client => (await client.query(text)).rows[0].id))
    // All clients insert first. Then they ask in the reverse order.
    const inserted = await ids("insert into docs (tenant) values ('a') returning id")
    clients.reverse()
    inserted.reverse()
    expect(await ids('select lastval()::int as id')).toEqual(inserted)
    expect(await ids("select currval('docs_id_seq')::int as id")).toEqual(inserted)
    for (const client of clients) client.release()
  })

  test('only one of two workers gets the lock that a function takes', async () => {
    await withClient(pool(), async one => {
      await withClient(pool(), async other => {
        const taken = [await one.query('select take_job(7) as mine'), await other.query('select take_job(7) as mine')]
        expect(taken.map(({ rows }) => rows[0].mine)).toEqual([true, false])
        await one.query('select 1')
        expect((await other.query('select take_job(7) as mine')).rows[0].mine).toBe(false)
      })
      await one.query('select pg_advisory_unlock(7)')
    })
  })

  test('what an "acquire" listener sets holds for pool.query', async () => {
    const one = pool()
    const listener = (client: pg.PoolClient) => void client.query("set app.tenant = 'b'")
    one.on('acquire', listener)
    try {
      for (let round = 0; round < 3; round++) expect((await one.query('select tenant from docs')).rows).toEqual([{ tenant: 'b' }])
    } finally {
      one.off('acquire', listener)
    }
    if (name === 'a plain pool') await Promise.all(Array.from({ length: 8 }, () => one.query("set app.tenant = ''")))
  })

  test('a note on a client about a setting does not outlast the setting', async () => {
    const one = pool()
    for (let round = 0; round < 5; round++) {
      await withClient(one, async client => {
        const noted = client as pg.PoolClient & { tenant?: string }
        if (noted.tenant !== 'c') await client.query("set app.tenant = 'c'")
        noted.tenant = 'c'
        expect((await client.query('select tenant from docs')).rows).toEqual([{ tenant: 'c' }])
      })
    }
  })

  test('a method that the application puts on a client works on that client', async () => {
    const one = pool()
    const visit = async (tenant: string) =>
      withClient(one, async client => {
        const own = client as pg.PoolClient & { become(tenant: string): Promise<unknown> }
        own.become = function (to) {
          return this.query(`set app.tenant = '${to}'`)
        }
        await own.become(tenant)
        expect((await client.query('select tenant from docs')).rows).toEqual([{ tenant }])
      })
    for (const tenant of TENANTS) await visit(tenant)
    const left = await withClient(
      one,
      async client => (await client.query("select current_setting('app.tenant', true) as t")).rows[0].t,
    )
    if (name === 'a plain pool') expect(left).toBe('d')
    else expect(left || '').toBe('')
  })

  if (name === 'a plain pool') return

  test('the next user of a connection finds no old state, but the prepared statements', async () => {
    const one = pool()
    const seen = await withClient(one, async client => {
      await client.query({ name: 'kept', text: 'select 42 as n' })
      await client.query("select set_tenant('a')")
      await client.query("insert into docs (tenant) values ('a')")
      await client.query('prepare made_by_sql as select 1')
      await client.query('create temporary table scratch (id int)')
      await client.query('select pg_advisory_lock(8)')
      await client.query('begin')
      return (await client.query('select pg_backend_pid() as pid')).rows[0].pid
    })
    // Uses all connections of the pool at the same time, so one of them is that connection.
    const clients = await Promise.all(Array.from({ length: 8 }, () => one.connect()))
    const later = await Promise.all(
      clients.map(async client => {
        await client.query({ name: 'kept', text: 'select 42 as n' })
        const { rows } = await client.query(`
          select pg_backend_pid() as pid, coalesce(current_setting('app.tenant', true), '') as tenant,
            to_regclass('scratch') as scratch, (select count(*)::int from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()) as locks,
            (select array_agg(name::text order by name) from pg_prepared_statements where from_sql) as prepared`)
        await expect(client.query('select lastval()')).rejects.toMatchObject({ code: '55000' })
        return rows[0]
      }),
    )
    for (const client of clients) client.release()
    const same = later.find(({ pid }) => pid === seen)
    expect(same).toEqual({ pid: seen, tenant: '', scratch: null, locks: 0, prepared: null })
  })

  test('the same is true for pool.query', async () => {
    const visit = async (tenant: string) => {
      await pool().query(`select set_tenant('${tenant}')`)
      return (await pool().query('select tenant from docs')).rows
    }
    for (let round = 0; round < 5; round++) expect(await Promise.all(TENANTS.map(visit))).toEqual([[], [], [], []])
  })
})

test('what the application does to each new connection lasts: a reset does not take it back', async () => {
  const own = await tidemark({
    guarantee: 'read-your-writes',
    primary: cluster.url('primary'),
    secret: 'only for tests, sixteen bytes and more',
    waitForCatalog: true,
    pool: { max: 1 },
  })
  try {
    const pids = new Set<unknown>()
    own.pool.on('connect', async client => {
      client.on('error', () => {})
      await client.query('set search_path to pg_catalog, public')
      await client.query({ text: "select set_config('app.tenant', $1, false)", values: ['everybody'] })
    })
    // The first one may be sooner than the listener, as with a plain pool.
    await withClient(own.pool, async client => {
      await client.query('select 1')
      await client.query("set app.other = 'x'")
    })
    for (let round = 0; round < 12; round++) {
      await withClient(own.pool, async client => {
        const { rows } = await client.query(
          "select current_setting('search_path') as path, current_setting('app.tenant') as tenant",
        )
        expect(rows).toEqual([{ path: 'pg_catalog, public', tenant: 'everybody' }])
        expect(client.listenerCount('error')).toBeLessThan(5)
        pids.add((await client.query('select pg_backend_pid() as pid')).rows[0].pid)
        await client.query("set search_path to 'elsewhere'")
        await client.query("select public.set_tenant('a')")
        await client.query('discard all')
      })
    }
    expect(pids.size).toBe(1)
  } finally {
    await own.close()
  }
})

test('a custom Client that costs many logins is logged, and a listener in its place keeps the connection', async () => {
  const run = async (pool: pg.PoolConfig, onConnect?: (client: pg.PoolClient) => void) => {
    const warnings: string[] = []
    const logger = { warn: (line: string) => void warnings.push(line) }
    const options = { max: 1, idleTimeoutMillis: BEYOND_PATIENCE_MS, ...pool }
    const own = await tidemark({ primary: cluster.url('primary'), pool: options, logger, pollTimeoutMs: PATIENCE_MS })
    onTestFinished(() => own.close())
    if (onConnect !== undefined) own.pool.on('connect', onConnect)

    const pids = new Set<number>()
    for (let round = 0; round < 25; round++) {
      await withClient(own.pool, async client => {
        pids.add((await client.query('select pg_backend_pid() as pid')).rows[0].pid)
        await client.query("select set_tenant('a')")
      })
    }
    return { logins: pids.size, lines: warnings.filter(line => line.includes('custom Client')).length }
  }

  expect(await run({ Client: class extends pg.Client {} as never })).toEqual({ logins: 25, lines: 1 })

  let wrapped = 0
  const wrap = (client: pg.PoolClient) => {
    const query = client.query.bind(client)
    client.query = (...args) => {
      if (args[0] === "select set_tenant('a')") wrapped++
      return query(...args)
    }
  }
  expect(await run({}, wrap)).toEqual({ logins: 1, lines: 0 })
  expect(wrapped).toBe(25)
})

test("the logins of a custom Client are also logged for the read pool's connections to the primary", async () => {
  const warnings: string[] = []
  const logger = { warn: (line: string) => void warnings.push(line) }
  const pool = { max: 2, Client: class extends pg.Client {} as never }
  const [primary, ...replicas] = cluster.urls
  const own = await tidemark({ primary, replicas, pool, logger, pollTimeoutMs: PATIENCE_MS })
  onTestFinished(() => own.close())

  for (let round = 0; round < 25; round++) {
    await withClient(own.replica.pool, async client => {
      await client.query("set app.tenant = 'a'")
      await client.query('select pg_backend_pid()')
    })
  }
  expect(warnings.filter(line => line.includes('custom Client'))).toHaveLength(1)
})

test('a connection that cannot be reset is closed', async () => {
  // The commands that a client runs while it connects cannot be repeated.
  class OwnClient extends pg.Client {
    override connect(callback?: unknown): Promise<never> {
      this.once('connect', () => this.query("set app.tenant = 'x'"))
      return (super.connect as (callback?: unknown) => Promise<never>)(callback)
    }
  }
  const pool = new pg.Pool({
    connectionString: cluster.url('primary'),
    max: 1,
    idleTimeoutMillis: BEYOND_PATIENCE_MS,
    Client: OwnClient as never,
  })
  const own = await tidemark({
    guarantee: 'read-your-writes',
    primary: pool,
    secret: 'only for tests, sixteen bytes and more',
    waitForCatalog: true,
  })
  try {
    const pids = new Set<number>()
    for (let round = 0; round < 3; round++) {
      await withClient(own.pool, async client => {
        expect((await client.query('show app.tenant')).rows).toEqual([{ 'app.tenant': 'x' }])
        pids.add((await client.query('select pg_backend_pid() as pid')).rows[0].pid)
        await client.query("select set_tenant('a')")
      })
      await until(() => pool.totalCount === 0, 'the connection was closed')
    }
    expect(pids.size).toBe(3)
  } finally {
    await own.close()
    await pool.end()
  }
})
