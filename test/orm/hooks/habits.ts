/** The ways in which applications write a hook that nobody awaits. Each row runs on the plain ORM too. */
import { AsyncResource } from 'node:async_hooks'
import type { EventEmitter } from 'node:events'
import { describe, expect, onTestFinished, test } from 'vitest'
import type { Connection } from '../../../src/orm/attach/contract/orm-engine.ts'
import { expectOnReplica, newId, type Servers } from '../servers.ts'
import type { Hook, HookTable } from './hook-table.ts'

type Listener = (connection: Connection) => unknown
type Wrapper = ((...args: unknown[]) => unknown) & { isCounting?: boolean }

/** Far more calls than the pools have connections. A listener that loops stops here. */
const MAX_CALLS = 100
/** How long a loop goes on after it has been logged. */
const LOOP_CALLS = 30
const BAD_SETTING = 'SET no_such_setting = 1'

const namesListener = (line: string) => line.includes('a listener or hook')

/** The promise API of either driver. */
function send(connection: Connection, text: string): Promise<unknown> {
  const { promise } = connection as { promise?(): Connection }
  return (promise?.call(connection) ?? connection).query(text) as Promise<unknown>
}

const HANDLING: Record<string, Listener> = {
  'takes the error in a callback': connection => void connection.query(BAD_SETTING, (error: unknown) => String(error)),
  'ignores the error in an empty callback': connection => void connection.query(BAD_SETTING, () => {}),
  'catches the error later in a chain': connection => void send(connection, BAD_SETTING).then(String).catch(String),
  'awaits and catches the error': async connection => {
    try {
      await send(connection, BAD_SETTING)
    } catch {}
  },
}

/** With the plain driver, these end the process. */
const CARELESS: Record<string, Listener> = {
  'never looks at the result': connection => void connection.query(BAD_SETTING),
  'is async and never looks at the result': async connection => void connection.query(BAD_SETTING),
}

/** Knex only logs what a listener throws, and then runs the query. */
const CARELESS_IN_KNEX: Record<string, Listener> = {
  'goes on in a callback without parameters': connection =>
    void connection.query(BAD_SETTING, () => void connection.query('SELECT 1', () => {})),
  'fails in its second callback': connection => void connection.query('SELECT 1', () => void connection.query(BAD_SETTING)),
  'returns the promise': connection => send(connection, BAD_SETTING),
  'throws an error of its own': connection => send(connection, BAD_SETTING).catch(() => Promise.reject(new Error('no tenant'))),
}

export function testHabits<Orm>(servers: Servers, table: HookTable<Orm>): void {
  describe.for(table.hooks.filter(hook => hook.habits).map(hook => [hook.name, hook] as const))('%s', ([name, hook]) => {
    const apps = appsWith(servers, table, hook)
    if (hook.after === 'sets up') testSetUp(servers, apps)
    if (hook.after === 'sets up') testWorkOfListeners(servers, apps)
    if (hook.after === 'sets tenant') testWrappers(servers, apps)
    testFailures(servers, apps, name.startsWith('client.pool') ? { ...CARELESS, ...CARELESS_IN_KNEX } : CARELESS)
  })
}

type Apps = ReturnType<typeof appsWith>

function appsWith<Orm>(servers: Servers, table: HookTable<Orm>, hook: Hook<Orm>) {
  async function open(isAttached: boolean, options?: object) {
    const orm = await table.create()
    onTestFinished(async () => void (await table.close(orm)))
    const lines: string[] = []
    const logger = { warn: (line: string) => lines.push(line) }
    const db = isAttached ? await table.attach(orm, servers.options({ logger, ...options })) : undefined

    return {
      db,
      lines,
      query: (text: string) => table.query(orm, text),
      listen: async (listener: Listener) => void (await hook.add?.(orm, listener as never)),
    }
  }
  return { plain: () => open(false), attached: (options?: object) => open(true, options) }
}

function testSetUp(servers: Servers, apps: Apps): void {
  const { sql } = servers
  const AT_NOON = [{ node: 'primary', noon: '20' }]

  test.for(['plain', 'attached'] as const)('no query overtakes settings that are chained by callbacks: %s', async kind => {
    const app = await apps[kind]()
    let running = 0
    await app.listen(connection => {
      const sendFrom = ([text, ...rest]: string[]) => void (text ? connection.query(text, () => sendFrom(rest)) : running--)
      running++
      sendFrom([...Array(8).fill('SELECT 1'), sql.setZone])
    })

    // The first queries of a plain pool do overtake the chain.
    if (kind === 'plain') await app.query(sql.noon).then(() => expect.poll(() => running).toBe(0))

    for (let round = 0; round < 3; round++) {
      expect(await app.query(sql.noon)).toEqual(AT_NOON)
      await app.query(sql.leaveState)
    }
    if (app.db) await expectOnReplica(app.db, () => app.query(sql.noon), { noon: '20' })
  })

  test.for([
    ['plain', 1],
    ['attached', 1],
    ['attached', 3],
  ] as const)('a listener that also queries through the pool comes to rest: %s, a chain of %i', async ([kind, length]) => {
    const app = await apps[kind]()
    const sendChain = async () => {
      for (let sent = 0; sent < length; sent++) await app.query(sql.leaveState)
    }
    const queries: Promise<unknown>[] = []
    let isOver = false
    await app.listen(connection => {
      ;(connection as unknown as EventEmitter).on('error', () => {})
      connection.query(sql.setZone, () => {})
      if (!isOver && queries.length < MAX_CALLS) queries.push(sendChain())
    })

    await app.query(sql.leaveState)
    for (let seen = -1; seen < queries.length;) {
      seen = queries.length
      await Promise.all(queries)
      // Gives a reset the time to call the listener again.
      for (let trip = 0; trip < 5; trip++) await servers.cluster.query('primary', 'SELECT 1')
    }
    isOver = true

    expect(queries.length).toBeGreaterThan(0)
    expect(queries.length).toBeLessThan(MAX_CALLS)
    expect(await app.query(sql.noon)).toEqual(AT_NOON)
  })

  test('a job that a repeated listener has scheduled leaves no state to others', async () => {
    const app = await apps.attached()
    const known = new Set<unknown>()
    let job: (() => Promise<unknown>) | undefined
    await app.listen(connection => {
      // On PostgreSQL, each call may get another wrapper of the connection.
      const id = Reflect.get(connection, 'processID') ?? connection
      // Like a timer, the job inherits the listener's async context.
      const scheduled = known.has(id) ? AsyncResource.bind(() => app.query(sql.leaveState)) : undefined
      known.add(id)
      connection.query(sql.setZone, () => {
        job ??= scheduled
      })
    })
    await expect.poll(() => app.query(sql.leaveState).then(() => job)).toBeDefined()
    // The setup ends a few turns of the event loop after its last statement.
    for (let trip = 0; trip < 20; trip++) await servers.cluster.query('primary', 'SELECT 1')

    await job!()

    const found = await Promise.all(Array.from({ length: 10 }, () => app.query(sql.findState).catch(asNoState)))
    expect(found.flat()).toEqual([])
  })
}

/** On MySQL, a read of a dropped variable is refused once the server has confirmed that the connection lacks it. */
function asNoState(error: Error): [] {
  if (!error.message.includes('"@left_behind" needs the session state')) throw error
  return []
}

/** The work that a listener starts through the pool is reset like any other, and the listener's own setup must survive that. */
function testWorkOfListeners(servers: Servers, apps: Apps): void {
  const { sql } = servers

  /** Adds a listener whose calls also send `work` through the pool, as long as `goesOn`. Resolves when its calls have paused. */
  async function runListener(
    goesOn: (calls: number, lines: string[]) => boolean,
    setUp: (connection: Connection) => Promise<unknown>,
    { work = sql.leaveState, options = {} } = {},
  ) {
    const app = await apps.attached(options)
    const calls: Promise<unknown>[] = []
    let isOver = false
    onTestFinished(async () => {
      isOver = true
      await Promise.allSettled(calls)
    })
    await app.listen(connection => {
      const startsWork = goesOn(calls.length, app.lines)
      // A replica refuses a write, and TypeORM's row of the table closes its first connections.
      const sent = setUp(connection).catch(() => {})
      calls.push(sent.then(() => startsWork && !isOver && app.query(work)))
    })

    await app.query(sql.leaveState)
    for (let seen = -1; seen < calls.length;) {
      seen = calls.length
      await Promise.all(calls)
      for (let trip = 0; trip < 5; trip++) await servers.cluster.query('primary', 'SELECT 1')
    }
    return { app, calls }
  }

  const onAllConnections = async (app: Awaited<ReturnType<Apps['attached']>>, text: string) =>
    (await Promise.all(Array.from({ length: 5 }, () => app.query(text).catch(asNoState)))).flat()

  test('work that a listener starts leaves no state to others, and every connection keeps its setup', async () => {
    const { app } = await runListener(
      calls => calls < MAX_CALLS,
      connection => send(connection, sql.setZone),
    )

    expect(await onAllConnections(app, sql.findState)).toEqual([])
    expect(await onAllConnections(app, sql.noon)).toEqual(Array(5).fill({ node: 'primary', noon: '20' }))
    await expect.poll(() => app.lines.filter(namesListener)).toContainEqual(expect.stringContaining('setting is lost'))
    expect(app.lines.filter(line => line.includes('setting is lost'))).toHaveLength(1)
  })

  test('a listener that only reads through the pool is not logged, even if its read is reset', async () => {
    const options = servers.engine === 'postgres' ? { waitForCatalog: false } : { pool: { resetOnRelease: true } }
    const setZone = (connection: Connection) => send(connection, sql.setZone)
    const { app, calls } = await runListener(calls => calls < MAX_CALLS, setZone, { work: sql.noon, options })

    const callsBefore = calls.length
    await expect.poll(() => app.query(sql.leaveState).then(() => calls.length)).toBeGreaterThan(callsBefore)
    await Promise.all(calls)

    expect(app.lines.filter(namesListener)).toEqual([])
  })

  test('a failed statement that the listener tolerates closes no connection in a replay', async () => {
    const logins = new Set<unknown>()
    const setUp = async (connection: Connection) => {
      logins.add(Reflect.get(connection, 'processID') ?? Reflect.get(connection, 'threadId'))
      await send(connection, BAD_SETTING).catch(() => {})
      await new Promise(resolve => connection.query(BAD_SETTING, resolve))
      await send(connection, sql.setZone)
    }
    const pool = servers.engine === 'postgres' ? { max: 1 } : { connectionLimit: 1 }
    const { app, calls } = await runListener(calls => calls < MAX_CALLS, setUp, { options: { pool } })

    logins.clear()
    for (let round = 0; round < 5; round++) await app.query(sql.leaveState).then(() => Promise.all(calls))

    expect(await app.query(sql.noon)).toEqual([{ node: 'primary', noon: '20' }])
    // The replica may have had its first login meanwhile.
    expect(logins.size).toBeLessThanOrEqual(2)
    expect(calls.length).toBeLessThan(MAX_CALLS)
  })

  test("a listener's write is never replayed, and the log names the loop once", async () => {
    // A replay would not call the listener, which would then come to rest.
    const insert = (connection: Connection) => send(connection, `INSERT INTO notes VALUES (${newId()})`)
    const namesLoop = (line: string) => line.includes('runs in a loop')
    // The log waits for the loop to return to a connection, which depends on the order in which the pool hands them out.
    let callsAtLog = Infinity
    const goesOn = (calls: number, lines: string[]) => {
      if (lines.some(namesLoop)) callsAtLog = Math.min(callsAtLog, calls)
      return calls < callsAtLog + LOOP_CALLS
    }
    const { app, calls } = await runListener(goesOn, insert)

    await expect.poll(() => calls.length - callsAtLog).toBeGreaterThanOrEqual(LOOP_CALLS)
    expect(app.lines.filter(namesLoop)).toHaveLength(1)
  })

  // On PostgreSQL, the client that a listener gets takes no statement after its release.
  if (servers.engine !== 'mysql') return

  test('a setting that a listener sends after a pause is not lost to a replay', async () => {
    const setLate = async (connection: Connection) => {
      for (let trip = 0; trip < 5; trip++) await servers.cluster.query('primary', 'SELECT 1')
      await send(connection, sql.setZone)
    }
    const { app } = await runListener(calls => calls < 10, setLate)

    await expect.poll(() => app.query(sql.noon)).toEqual([{ node: 'primary', noon: '20' }])
  })
}

function testWrappers({ sql }: Servers, apps: Apps): void {
  test.for(['a mark', 'a set', 'a new wrapper'])(
    'a listener that avoids wrapping twice by %s sees each query once',
    async way => {
      const app = await apps.attached()
      const wrappers = new WeakSet<object>()
      let counted = 0
      await app.listen(connection => {
        const own = connection as unknown as { query: Wrapper; original?: Wrapper }
        if (way === 'a mark' ? own.query.isCounting : way === 'a set' && wrappers.has(own.query)) return

        own.original ??= own.query
        const query = way === 'a new wrapper' ? own.original : own.query
        const wrapper = (...args: unknown[]) => {
          if (JSON.stringify(args[0]).includes(sql.noon.slice(0, 20))) counted++
          return query.apply(connection, args)
        }
        own.query = Object.assign(wrapper, { isCounting: true })
        wrappers.add(wrapper)
      })

      for (let round = 0; round < 10; round++) await app.query(sql.noon)

      expect(counted).toBe(10)
    },
  )
}

function testFailures({ sql }: Servers, apps: Apps, careless: Record<string, Listener>): void {
  test.for(Object.entries(HANDLING))('the query runs after a failed statement of a listener that %s', async ([, listener]) => {
    const rows = []
    for (const app of [await apps.plain(), await apps.attached()]) {
      await app.listen(listener)
      await app.query(sql.leaveState)
      rows.push(await app.query(sql.noon))
    }

    expect(rows[1]).toEqual(rows[0])
  })

  test.for(Object.entries(careless))('the query fails after a failed statement of a listener that %s', async ([, listener]) => {
    const app = await apps.attached()
    let isBroken = false
    await app.listen(connection => (isBroken ? listener(connection) : void connection.query('SELECT 1', () => {})))
    const readAfterReset = () => app.query(sql.leaveState).then(() => app.query(sql.noon))
    await readAfterReset()

    isBroken = true
    // Each round closes one of the connections that were set up before.
    await expect.poll(() => readAfterReset().then(JSON.stringify, String)).toMatch('no_such_setting')

    isBroken = false
    expect(await readAfterReset()).toHaveLength(1)
  })
}
