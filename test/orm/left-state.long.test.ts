/** State that a checkout has left and not used stays with its caller, and reaches nobody else. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { EventEmitter } from 'node:events'
import type { ServerResponse } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { CompiledQuery, Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely'
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { SCRIPT_SCHEMA } from '../../proof/parity/scripts.ts'
import { query } from '../../src/orm/attach/attachment.ts'
import { inCheckout, openOn, type Row, startRequests } from '../support/scripts.ts'
import { until } from '../support/until.ts'
import { describeEachEngine, newId, type Servers, WHERE } from './servers.ts'

const REFUSAL = { code: 'TIDEMARK_CONFIGURATION', message: expect.stringContaining('has been reset since') }

const SQL = {
  postgres: {
    setTenant: (name: string) => `SET app.tenant = '${name}'`,
    tenant: "SELECT nullif(current_setting('app.tenant', true), '') AS value",
    ofTenants: [
      'SET ROLE ann',
      'SET search_path = acme',
      "SELECT set_config('app.tenant', 'a', false)",
      'DO $$ BEGIN SET ROLE ann; END $$',
      'DO $$ BEGIN INSERT INTO entries VALUES (1); SET ROLE ann; END $$',
    ],
    noChecks: ["set names 'utf8';\nset session_replication_role = 'replica';", "set session_replication_role = 'origin';"],
    checksAreOff: "SELECT (current_setting('session_replication_role') = 'replica')::int AS value",
    lock: 'SELECT pg_try_advisory_lock(7)::int AS value',
    unlock: 'SELECT pg_advisory_unlock(7) AS value',
    locks: "SELECT count(*)::int AS value FROM pg_locks WHERE locktype = 'advisory'",
    zone: "SELECT to_char(to_timestamp(43200), 'HH24') AS value",
    setZone: "SET TIME ZONE 'Etc/GMT-5'",
    resetZone: 'RESET timezone',
    hiddenCode: [
      'CREATE TABLE visits (id int)',
      `CREATE FUNCTION note_tenant() RETURNS trigger LANGUAGE plpgsql
         AS $$ BEGIN PERFORM set_config('app.tenant', 'a', false); RETURN NEW; END $$`,
      'CREATE TRIGGER note_tenant BEFORE INSERT ON visits FOR EACH ROW EXECUTE FUNCTION note_tenant()',
      'CREATE TABLE stamps (id int)',
      `CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql SET search_path = public
         AS $$ BEGIN UPDATE entries SET n = n WHERE false; RETURN NEW; END $$`,
      'CREATE TRIGGER stamp BEFORE INSERT ON stamps FOR EACH ROW EXECUTE FUNCTION stamp()',
      'CREATE FUNCTION run(command text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN EXECUTE command; END $$',
      `CREATE PROCEDURE begin_job() LANGUAGE plpgsql AS $$ BEGIN PERFORM run('S' || 'ET app.tenant = a'); PERFORM pg_advisory_lock(7); END $$`,
    ],
    computedTenant: "SELECT run('S' || 'ET app.tenant = a')",
    readOnly: 'BEGIN READ ONLY',
  },
  mysql: {
    setTenant: (name: string) => `SET @tenant = '${name}'`,
    tenant: 'SELECT CAST(@tenant AS char) AS value',
    ofTenants: ['USE acme', "SELECT 'a' INTO @tenant", 'SET ROLE NONE', "/*!40101 SET @tenant = 'a' */;"],
    noChecks: ['set foreign_key_checks = 0;', 'set foreign_key_checks = 1;'],
    checksAreOff: 'SELECT 1 - @@foreign_key_checks AS value',
    lock: "SELECT GET_LOCK('job', 0) AS value",
    unlock: "SELECT RELEASE_LOCK('job') AS value",
    locks: "SELECT 1 - IS_FREE_LOCK('job') AS value",
    zone: "SELECT from_unixtime(43200, '%H') AS value",
    setZone: "SET time_zone = '+05:00'",
    resetZone: 'SET time_zone = DEFAULT',
    hiddenCode: [
      'CREATE TABLE visits (id int)',
      "CREATE TRIGGER note_tenant BEFORE INSERT ON visits FOR EACH ROW SET @tenant = 'a'",
      'CREATE TABLE stamps (id int)',
      'CREATE TRIGGER stamp BEFORE INSERT ON stamps FOR EACH ROW SET NEW.id = NEW.id',
      `CREATE PROCEDURE run()
         BEGIN PREPARE given FROM 'SELECT "a" INTO @tenant'; EXECUTE given; DEALLOCATE PREPARE given; END`,
      "CREATE PROCEDURE begin_job() BEGIN CALL run(); DO GET_LOCK('job', 0); END",
      'CREATE USER clerk',
      'GRANT SELECT, INSERT, CREATE TEMPORARY TABLES, REPLICATION CLIENT ON *.* TO clerk',
    ],
    computedTenant: 'CALL run()',
    readOnly: 'START TRANSACTION READ ONLY',
  },
}

/** `send` checks out a client for its texts, and resolves to the first value of the last. */
function open(servers: Servers, options?: object, size?: number) {
  const db = openOn(servers, options, size)
  const send = async (...texts: string[]) => Object.values((await inCheckout(db.pool, ...texts))[0] ?? {})[0]
  const onPool = async (text: string) => Object.values(((await query(db.pool as never, text)) as Row[])[0] ?? {})[0]
  return { db, send, onPool }
}

/** The replica is paused, so it serves only reads that accept any lag, and only while their caller has no state. */
const expectOffloaded = (db: ReturnType<typeof openOn>) =>
  expect.poll(() => inCheckout(db.eventual.pool, WHERE)).toEqual([{ node: 'replica' }])

function testOtherWork(servers: Servers): void {
  const texts = SQL[servers.engine]
  const locks = async () => Number((await servers.cluster.query('primary', texts.locks))[0]!.value)
  const hasNote = async (id: number) =>
    (await servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)).length > 0

  test.for([
    ['with a replica', {}],
    ['with one server', { replicas: [] }],
    ['with failoverWaitMs', { failoverWaitMs: 1_000 }],
    ['with deferBegin', servers.engine === 'postgres' ? { deferBegin: true, guarantee: 'read-your-writes' } : {}],
  ] as const)('a transaction lasts until its end, %s', async ([, options]) => {
    const { db, send, onPool } = open(servers, options, 1)
    const [undone, kept] = [newId(), newId()]

    await send('BEGIN')
    await db.withOptions({}, () => send(`INSERT INTO notes VALUES (${undone})`))
    expect(await onPool(`SELECT id FROM notes WHERE id = ${undone}`)).toBe(undone)
    await send('ROLLBACK')

    for (const text of ['BEGIN', `INSERT INTO notes VALUES (${kept})`]) await send(text)
    expect(await hasNote(kept)).toBe(false)
    await send('COMMIT')
    expect([await hasNote(undone), await hasNote(kept)]).toEqual([false, true])
  })

  test('a transaction that has begun on a replica continues', async () => {
    const { db, send } = open(servers, { guarantee: 'read-your-writes' })
    await expectOffloaded(db)

    await db.session().run(async () => {
      await send(texts.readOnly)
      await expect(send(`INSERT INTO notes VALUES (${newId()})`)).rejects.toThrow(/read.only/i)
    })
  })

  test('a transaction that a checkout has begun and used is rolled back', async () => {
    const { send } = open(servers)
    const id = newId()
    await send(texts.noChecks[0]!)

    await send('BEGIN', `INSERT INTO notes VALUES (${id})`)
    await expect(send('COMMIT')).rejects.toMatchObject(REFUSAL)
    expect(await hasNote(id)).toBe(false)
  })

  test.for(['a checkout', 'pool.query()'])('reads return to the replica when the state has ended, through %s', async path => {
    const { db, send, onPool } = open(servers)
    const run = path === 'a checkout' ? send : onPool

    await run(texts.noChecks[0]!)
    expect(Number(await run(texts.checksAreOff))).toBe(1)
    await run('CREATE TEMPORARY TABLE scratch (n int)')
    await run(texts.noChecks[1]!)
    await run('INSERT INTO scratch VALUES (5)')
    expect(await run('SELECT n FROM scratch')).toBe(5)

    await run('DROP TABLE scratch')
    await expectOffloaded(db)
  })

  test('a lock lasts until its last unlock, and one that was not granted keeps nothing', async () => {
    const [{ db, send }, other] = [open(servers), open(servers)]
    for (const text of [texts.lock, texts.lock, texts.unlock]) await send(text)
    expect(await locks()).toBe(1)

    expect(await other.send(texts.lock)).toBe(0)
    await expectOffloaded(other.db)

    await send(texts.unlock)
    expect(await locks()).toBe(0)
    await expectOffloaded(db)
  })

  test("a lock outlasts a job's tenant, which the next job does not get", async () => {
    const { send } = open(servers)
    await send(texts.lock)

    expect(await send(texts.setTenant('a'), texts.tenant)).toBe('a')
    expect([await send(texts.tenant), await locks()]).toEqual([null, 1])
    await expect(send(texts.lock)).rejects.toMatchObject(REFUSAL)
    expect([Number(await send(texts.unlock)), await locks()]).toEqual([1, 0])
  })

  describe('a tenant that its statement does not show', () => testHiddenTenants(servers))

  test("a setting outlasts a job's tenant and the job's own settings, which the next job does not get", async () => {
    const { send } = open(servers)
    const usual = await send(texts.zone)
    await send(texts.noChecks[0]!)

    await send(texts.setTenant('a'), texts.setZone, texts.tenant)
    expect([await send(texts.tenant), await send(texts.zone), Number(await send(texts.checksAreOff))]).toEqual([null, usual, 1])
  })

  test("a setting outlasts one that a job's transaction has made", async () => {
    const { send } = open(servers)
    const usual = await send(texts.zone)
    await send(texts.noChecks[0]!)

    await send('BEGIN', texts.setZone, texts.zone, 'COMMIT')
    expect([await send(texts.zone), Number(await send(texts.checksAreOff))]).toEqual([usual, 1])
  })

  test("a setting that a job's transaction has ended is not made again", async () => {
    const { send } = open(servers)
    await send(texts.noChecks[0]!)
    await send(texts.setZone)

    await send('BEGIN', texts.noChecks[1]!, 'COMMIT', texts.computedTenant)
    await expect(send(texts.checksAreOff)).rejects.toMatchObject(REFUSAL)
  })

  test('a temporary table that a job has made and used does not reach the next job, while a lock continues', async () => {
    const { send } = open(servers)
    const job = () => send('CREATE TEMPORARY TABLE scratch (n int)', 'INSERT INTO scratch VALUES (5)', 'SELECT n FROM scratch')
    await send(texts.lock)

    expect([await job(), await job(), await locks()]).toEqual([5, 5, 1])
    await send(texts.unlock)
  })

  test('a lost temporary table gets its DROP refused, which would remove the real table', async () => {
    const { send } = open(servers)
    await send('CREATE TEMPORARY TABLE entries (n int)')

    await send(texts.setTenant('a'), texts.tenant)
    await expect(send('DROP TABLE entries')).rejects.toMatchObject(REFUSAL)
  })

  if (servers.engine === 'postgres') {
    test('a setting outlasts a transaction that has undone it and was rolled back', async () => {
      const { send } = open(servers)
      for (const text of [servers.sql.setZone, 'BEGIN', 'RESET timezone', 'ROLLBACK']) await send(text)
      expect(await send(texts.zone)).toBe('20')
    })

    test('query objects leave and continue state', async () => {
      const { db, send } = open(servers)
      const id = newId()
      const submit = async (text: string) => {
        const client = await db.pool.connect()
        await new Promise(resolve => client.query(new pg.Query(text, [], () => resolve(client.release()))))
      }

      for (const text of ['BEGIN', `INSERT INTO notes VALUES (${id})`, 'ROLLBACK']) await submit(text)
      expect(await hasNote(id)).toBe(false)
      await submit("SELECT set_tenant('a')")
      await expect(send(texts.tenant)).rejects.toMatchObject(REFUSAL)
    })
  } else {
    test("a dump's executable comments leave state like other statements", async () => {
      const { send, onPool } = open(servers)
      await onPool('/*!40014 SET FOREIGN_KEY_CHECKS=0 */;')
      expect(Number(await send(texts.checksAreOff))).toBe(1)

      await expect(onPool("/*!40103 SET TIME_ZONE='+08:00' */;")).rejects.toMatchObject({ code: REFUSAL.code })
      await send("/*!40103 SET TIME_ZONE='+08:00' */;")
      expect(await send(texts.zone)).toBe('20')
    })
  }

  test("the listeners of a server's pool hear of each job that continues on a connection", async () => {
    const own = servers.engine === 'postgres' ? new pg.Pool(servers.login()) : undefined
    onTestFinished(() => own?.end())
    const { db, send } = open(servers, { replicas: [], ...(own && { primary: own }) })
    const tenant = new AsyncLocalStorage<string>()
    await send('SELECT 1')
    ;((own ?? db.pool) as EventEmitter).on('acquire', connection => {
      if (tenant.getStore()) connection.query(texts.setTenant(tenant.getStore()!), () => {})
    })

    await tenant.run('a', () => send(texts.lock))
    expect([await tenant.run('b', () => send(texts.tenant)), await locks()]).toEqual(['b', 1])
    await send(texts.unlock)
  })

  test.for([...texts.ofTenants, "SELECT set_tenant('a')", "CALL become('a')"])(
    'the statement after %s is refused',
    async text => {
      const { db, send, onPool } = open(servers)
      await send(text)

      expect(await db.session().run(() => send(texts.tenant))).toBe(null)
      await expect(onPool('SELECT 1')).rejects.toMatchObject(REFUSAL)
      expect(await send(texts.tenant)).toBe(null)
    },
  )

  test("pool.query() refuses the statement after a function's tenant, but not after a procedure that uses its own state", async () => {
    const { onPool } = open(servers)
    for (let round = 0; round < 2; round++) {
      await onPool('CALL add_entry()')
      await onPool("SELECT set_tenant('a')")
      await expect(onPool('SELECT 1')).rejects.toMatchObject(REFUSAL)
    }
  })

  test('a job without a query causes no refusal if the next sets its own tenant, or jobs are known to use theirs', async () => {
    const { send } = open(servers)
    await send(texts.setTenant('a'))
    expect(await send(texts.setTenant('b'), texts.tenant)).toBe('b')

    await send(texts.setTenant('a'))
    expect(await send(texts.tenant)).toBe(null)
  })

  test('a setting that a checkout has made and used is reset', async () => {
    const { send } = open(servers)
    const usual = await send(texts.zone)

    await send(servers.sql.setZone)
    expect([await send(texts.zone), await send(texts.zone)]).toEqual(['20', '20'])
    await send(servers.sql.setZone, texts.zone)
    expect(await send(texts.zone)).toBe(usual)
  })

  test('a client that is checked out already gets no later state', async () => {
    const { db, send } = open(servers)
    const orm = kyselyOn(servers, db.pool)

    await orm.connection().execute(async connection => {
      await send(texts.noChecks[0]!)
      expect(Number((await sql.raw<Row>(texts.checksAreOff).execute(connection)).rows[0]!.value)).toBe(0)
    })
    expect(Number(await send(texts.checksAreOff))).toBe(1)
  })

  test('statements that wait for a pool of one get the state', async () => {
    const { send, onPool } = open(servers, { replicas: [] }, 1)
    await send(texts.noChecks[0]!)

    const values = await Promise.all([send, onPool, send].map(run => run(texts.checksAreOff)))
    expect(values.map(Number)).toEqual([1, 1, 1])
  })

  test("a lock in a pool of one outlasts Tidemark's own look at a setting", async () => {
    const { send } = open(servers, {}, 1)
    for (const text of [texts.lock, texts.tenant]) await send(text)

    // Longer than a connection rests while others wait for it.
    await sleep(300)
    expect([await locks(), Number(await send(texts.unlock))]).toEqual([1, 1])
  })

  test("the state ends with the pool's idle time", async () => {
    const pool = servers.engine === 'postgres' ? { idleTimeoutMillis: 50 } : { maxIdle: 1, idleTimeout: 50 }
    const { send } = open(servers, { pool })

    expect(await send(texts.lock)).toBe(1)
    await expect.poll(locks).toBe(0)
    await send('SELECT 1')
  })

  test('the statement after the loss of the connection fails', async () => {
    const { send } = open(servers)
    const isPostgres = servers.engine === 'postgres'
    await send(texts.lock)
    const id = await send(isPostgres ? 'SELECT pg_backend_pid()' : 'SELECT CONNECTION_ID()')

    await servers.cluster.query('primary', isPostgres ? `SELECT pg_terminate_backend(${id})` : `KILL ${id}`)
    await expect.poll(locks).toBe(0)
    await expect(send('SELECT 1')).rejects.toThrow()
  })
}

function testHiddenTenants(servers: Servers): void {
  const texts = SQL[servers.engine]
  const locks = async () => Number((await servers.cluster.query('primary', texts.locks))[0]!.value)
  const visit = 'INSERT INTO visits VALUES (1)'
  const withoutTriggers = () => ({ replicas: [], primary: { config: { ...servers.login(), user: 'clerk', password: '' } } })
  const cases: [name: string, text: string, options: () => object][] = [
    ['a trigger', visit, () => ({})],
    ['a trigger, with one server', visit, () => ({ replicas: [] })],
    ['computed SQL', texts.computedTenant, () => ({})],
  ]
  if (servers.engine === 'mysql') cases.push(['a trigger that the user cannot see', visit, withoutTriggers])

  describe.for(cases)('of %s', ([, text, options]) => {
    test('does not reach the next job, while a setting and a lock continue', async () => {
      const { send } = open(servers, options())
      for (const each of [texts.setZone, texts.lock, text]) await send(each)

      expect([await send(texts.tenant), await send(texts.zone), await locks()]).toEqual([null, '17', 1])
      expect([Number(await send(texts.unlock)), await locks()]).toEqual([1, 0])
    })

    test('ends a temporary table, and the next statement is refused', async () => {
      const { send } = open(servers, options())
      for (const each of ['CREATE TEMPORARY TABLE scratch (n int)', text]) await send(each)

      await expect(send(texts.tenant)).rejects.toMatchObject(REFUSAL)
      expect(await send(text, texts.tenant)).toBe('a')
    })
  })

  if (servers.engine === 'postgres') describe('in a pool of one', () => testPoolOfOne(servers))

  test('of a procedure that then takes a lock gets the next statement refused', async () => {
    const { send } = open(servers)
    await send('CALL begin_job()')

    await expect(send(texts.tenant)).rejects.toMatchObject(REFUSAL)
    await expect.poll(locks).toBe(0)
  })

  test('ends with its transaction, although a setting continues', async () => {
    const { send } = open(servers)
    for (const text of [texts.setZone, 'BEGIN', texts.computedTenant, 'COMMIT']) await send(text)

    expect([await send(texts.tenant), await send(texts.zone)]).toEqual([null, '17'])
  })

  test('of a trigger ends an open transaction, and the next statement is refused', async () => {
    const { send } = open(servers, servers.engine === 'mysql' ? withoutTriggers() : {})

    // A transaction waits only briefly for PostgreSQL's catalog.
    await until(async () => {
      for (const text of ['BEGIN', visit]) await send(text)
      const [outcome] = await Promise.allSettled([send(texts.tenant)])
      await send('ROLLBACK')
      return outcome.status === 'rejected' && outcome.reason.code === REFUSAL.code
    }, 'the statement is refused')
  })

  test('is not assumed of a transaction whose trigger sets nothing', async () => {
    const { send } = open(servers, servers.engine === 'mysql' ? withoutTriggers() : { waitForCatalog: true })
    const id = newId()
    for (const text of ['BEGIN', `INSERT INTO stamps VALUES (${id})`, `INSERT INTO stamps VALUES (${id})`, 'COMMIT'])
      await send(text)

    expect(await servers.cluster.query('primary', `SELECT id FROM stamps WHERE id = ${id}`)).toHaveLength(2)
  })

  test('does not end a lock with the idle time while a client is checked out', async () => {
    const pool = servers.engine === 'postgres' ? { idleTimeoutMillis: 50 } : { maxIdle: 1, idleTimeout: 50 }
    const { db, send } = open(servers, { pool })

    await kyselyOn(servers, db.pool)
      .connection()
      .execute(async () => {
        // The idle time may end the lock before the second statement continues it.
        await until(async () => {
          for (const text of [texts.lock, texts.computedTenant]) await send(text)
          await sleep(300)
          return (await locks()) === 1
        }, 'the lock stays')
      })
    await expect.poll(locks).toBe(0)
  })
}

function testPoolOfOne(servers: Servers): void {
  const texts = SQL.postgres
  const locks = async () => (await servers.cluster.query('primary', texts.locks))[0]!.value

  test.for([
    ['a DO block', [`DO $$ BEGIN PERFORM run('S' || 'ET app.tenant = a'); END $$`]],
    ['a write to a new table', ['BEGIN', 'CREATE TABLE fresh (n int)', 'INSERT INTO fresh VALUES (1)', 'COMMIT']],
    ['a trigger', ['INSERT INTO visits VALUES (1)']],
  ] as const)('ends, while a lock and a setting outlast %s', async ([, script]) => {
    const { db, send, onPool } = open(servers, {}, 1)
    for (const text of [texts.setZone, texts.lock, texts.lock, ...script]) await send(text)

    expect([await onPool(texts.tenant), await send(texts.zone), await locks()]).toEqual([null, '17', 1])
    expect([await send(texts.unlock), await locks()]).toEqual([true, 1])
    expect([await send(texts.unlock), await locks()]).toEqual([true, 0])

    await send(texts.resetZone)
    await expectOffloaded(db)
  })

  test.for(['db.pool', "the application's pool"])('gives way to the listeners of %s, while a lock continues', async owner => {
    const own = owner === 'db.pool' ? undefined : new pg.Pool({ ...servers.login(), max: 1 })
    onTestFinished(() => own?.end())
    const { db, send } = open(servers, { replicas: [], ...(own && { primary: own }) }, 1)
    const pool = (own ?? db.pool) as EventEmitter
    pool.on('connect', client => client.query(texts.setZone))
    for (const text of [texts.lock, texts.computedTenant]) await send(text)

    pool.once('acquire', client => client.query(texts.setTenant('b')))
    expect([await send(texts.tenant), await send(texts.zone), await locks()]).toEqual(['b', '17', 1])
    await send(texts.unlock)
  })

  test.for([
    ['fails', 'SELECT 1 / 0'],
    ['releases all locks', 'DISCARD ALL'],
  ] as const)('gets the next statement refused if the repeated setup %s', async ([, setUp]) => {
    const next: string[] = []
    const onConnect = (client: pg.Client) => client.query(next.pop() ?? 'SELECT 1')
    const { send } = open(servers, { replicas: [], pool: { max: 1, onConnect } })
    for (const text of [texts.lock, texts.computedTenant]) await send(text)

    next.push(setUp)
    await expect(send('SELECT 1')).rejects.toMatchObject(REFUSAL)
    expect(await send(texts.tenant)).toBe(null)
    await expect.poll(locks).toBe(0)
  })

  test('does not reach a request that needs the connection, and neither does the lock', async () => {
    const { send } = open(servers, { replicas: [] }, 1)
    const inRequest = await startRequests()
    for (const text of [texts.lock, texts.computedTenant]) await send(text)

    expect([await inRequest(() => send(texts.tenant)), await locks()]).toEqual([null, 0])
    await expect(send('SELECT 1')).rejects.toMatchObject(REFUSAL)
  })
}

function kyselyOn({ engine }: Servers, pool: unknown, hooks = {}): Kysely<unknown> {
  const config = { pool, ...hooks } as never
  return new Kysely({ dialect: engine === 'postgres' ? new PostgresDialect(config) : new MysqlDialect(config) })
}

const answer = (response: ServerResponse) => new Promise(resolve => response.on('close', resolve).end())

function testCallers(servers: Servers): void {
  const texts = SQL[servers.engine]

  test.for([texts.setTenant('a'), "SELECT set_tenant('a')", "CALL become('a')"])('a request keeps %s to itself', async text => {
    const { db, send, onPool } = open(servers)
    const inRequest = await startRequests()

    await inRequest(async () => {
      await send(text)
      expect(await inRequest(() => send(texts.tenant))).toBe(null)
      expect(await db.background.run(() => send(texts.tenant))).toBe(null)
      expect([await send(texts.tenant), await onPool(texts.tenant)]).toEqual(['a', 'a'])
    })
    expect(await send(texts.tenant)).toBe(null)
  })

  test('a session keeps its tenant to itself, also within a request', async () => {
    const { db, send } = open(servers)
    const inRequest = await startRequests()

    const jobs = async () => {
      const session = db.session()
      await session.run(() => send(texts.setTenant('a')))
      return [await db.session().run(() => send(texts.tenant)), await session.run(() => send(texts.tenant))]
    }
    expect([await jobs(), await inRequest(jobs)]).toEqual([
      [null, 'a'],
      [null, 'a'],
    ])
  })

  test("a request's lock ends with it", async () => {
    const { send } = open(servers)
    const inRequest = await startRequests()

    expect(await inRequest(() => send(texts.lock))).toBe(1)
    await expect.poll(async () => Number((await servers.cluster.query('primary', texts.locks))[0]!.value)).toBe(0)
  })

  test('a handler is refused if its state has ended with the connection of its client', async () => {
    const { send } = open(servers)
    const inRequest = await startRequests()

    await inRequest(async response => {
      await send(servers.sql.setZone)
      await new Promise(resolve => response.on('close', resolve).destroy())
      await expect(send(texts.zone)).rejects.toMatchObject(REFUSAL)
    })
  })

  test('work after the response is refused if it lacks the tenant or the lock of its request, but may still unlock', async () => {
    const inRequest = await startRequests()
    const acrossResponse = (state: string, later: string) => {
      const { send } = open(servers)
      return inRequest(async response => {
        await send(state)
        await answer(response)
        return send(later)
      })
    }

    await expect(acrossResponse(texts.setTenant('a'), texts.tenant)).rejects.toMatchObject(REFUSAL)
    await expect(acrossResponse(texts.lock, 'SELECT 1')).rejects.toMatchObject(REFUSAL)
    await acrossResponse(texts.lock, texts.unlock)
    await acrossResponse(servers.sql.setZone, 'SELECT 1')
  })

  test('a job that a handler starts with its response keeps its state', async () => {
    const { db, send } = open(servers)
    const inRequest = await startRequests()
    const orm = kyselyOn(servers, db.pool)

    await inRequest(async response => {
      await orm.connection().execute(async connection => {
        await answer(response)
        await sql.raw(texts.noChecks[0]!).execute(connection)
      })
      expect(Number(await send(texts.checksAreOff))).toBe(1)
    })
  })

  test("jobs that inherit a finished request's context do not pass a tenant on", async () => {
    const { send } = open(servers)
    const inRequest = await startRequests()

    await inRequest(async response => {
      await answer(response)
      await send(texts.setTenant('a'), texts.tenant)
      await send(texts.setTenant('b'))
      expect(await send(texts.tenant)).toBe(null)
    })
  })

  test.for([{}, ...(servers.engine === 'mysql' ? [{ pool: { connectionLimit: 1, waitForConnections: false } }] : [])])(
    'if another caller needs the connection, only the owner is refused, with %j',
    async options => {
      const { db, send } = open(servers, { replicas: [], ...options }, 1)
      const [owner, id] = [db.session(), newId()]
      for (const text of ['BEGIN', `INSERT INTO notes VALUES (${id})`]) await owner.run(() => send(text))

      expect(await send(`SELECT id FROM notes WHERE id = ${id}`)).toBe(undefined)
      await expect(owner.run(() => send('COMMIT'))).rejects.toMatchObject(REFUSAL)
      await owner.run(() => send('ROLLBACK'))
    },
  )

  test('the read pool keeps its own state, and gives its connection to a caller who waits', async () => {
    const { db, send } = open(servers, {}, 1)
    const [owner, read] = [db.session(), (text: string) => inCheckout(db.replica.pool, text)]
    await owner.run(() => read(texts.setTenant('a')))

    expect(await owner.run(() => send(texts.tenant))).toBe(null)
    expect(await owner.run(() => read(texts.tenant))).toEqual([{ value: 'a' }])
    expect(await inCheckout(db.replica.pool, texts.setTenant('b'), texts.tenant)).toEqual([{ value: 'b' }])
  })

  test("in Kysely, a hook's tenant neither hides a lone setting nor leaks", async () => {
    const { db, send } = open(servers)
    const onReserveConnection = (connection: Pick<Kysely<unknown>, 'executeQuery'>) =>
      connection.executeQuery(CompiledQuery.raw(texts.setTenant('a')))
    const orm = kyselyOn(servers, db.pool, { onReserveConnection })
    const script = async () => {
      await sql.raw(texts.noChecks[0]!).execute(orm)
      return Number((await sql.raw<Row>(texts.checksAreOff).execute(orm)).rows[0]!.value)
    }

    expect(await db.session().run(script)).toBe(1)
    await expect(script()).rejects.toMatchObject(REFUSAL)
    expect(await send(texts.tenant)).toBe(null)
  })

  test.for([{}, { replicas: [] }])('requests and jobs of several tenants share a pool of two, with %j', async options => {
    const { db, send } = open(servers, options, 2)
    const inRequest = await startRequests()
    const callers = [inRequest, (work: () => Promise<void>) => db.session().run(work), (work: () => Promise<void>) => work()]
    const [seen, expected]: [unknown[], unknown[]] = [[], []]

    const work = async (tenant: string, step: number) => {
      if (step % 4 === 1) return void (await send(texts.setTenant(tenant)))

      const isVisitor = step % 4 === 2
      const value = await (isVisitor ? send(texts.tenant) : send(texts.setTenant(tenant), texts.tenant))
      seen.push(value)
      expected.push(isVisitor ? null : tenant)
      await sleep(step % 3)
    }
    const asTenant = async (tenant: string, first: number) => {
      for (let step = 0; step < 24; step++) await callers[(first + step) % 3]!(() => work(tenant, step))
    }
    await Promise.all(['a', 'b', 'c', 'd'].map(asTenant))

    expect(seen).toHaveLength(72)
    expect(seen).toEqual(expected)
  })
}

describeEachEngine(
  'unused state',
  servers => {
    describe('outside requests and sessions', () => testOtherWork(servers))
    describe('of several callers', () => testCallers(servers))
  },
  engine => [...SCRIPT_SCHEMA[engine], ...SQL[engine].hiddenCode],
)
