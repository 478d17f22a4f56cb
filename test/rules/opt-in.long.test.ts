/** `withOptions({ guarantee: 'read-your-writes' })` in real requests. The replica is paused throughout, and lacks a commit. */
import DataLoader from 'dataloader'
import { beforeAll, expect, test } from 'vitest'
import { fencedCache, memoryCacheStore, primary, replica } from '../../src/index.ts'
import { afterChecks } from '../support/replicas.ts'
import type { Cell, CellRequestOptions } from './table/cell.ts'
import { DRIVERS } from './table/drivers.ts'
import { describeRule, type Exception, newId, REPLICA, Table, User } from './table/index.ts'
import { type Sender, sendersOf } from './table/senders.ts'

const OPT_IN = { guarantee: 'read-your-writes' } as const
const EVENTUAL = { guarantee: 'eventual' } as const
const GET = { method: 'GET' }

const except: Exception = ({ path, mode }) => {
  if (path === 'proxy') return 'its clients have no database object'
  return mode !== 'sessions' && path !== 'client' && 'the option changes nothing there, which one path shows'
}

const insert = () => `INSERT INTO notes VALUES (${newId()})`

interface Stage extends Sender {
  readonly cell: Cell
  /** Resolves to the node that serves a read. */
  read(): Promise<string | undefined>
  /** The same with the opt-in. */
  query(): Promise<string | undefined>
}

describeRule('a function that opts in reads as in a GET', {}, servers => {
  const where = `SELECT port FROM ${servers.here}`
  const canDefer = servers.engine === 'postgres'
  let table: Table
  let stages: Stage[]

  beforeAll(async () => {
    const options = { ladder: [replica({ maxLagMs: 600_000 }), primary()], ...(canDefer && { deferBegin: true }) }
    table = await Table.open(servers, { except, isComplete: true, options })
    stages = table.cells.filter(({ mode }) => mode === 'sessions').flatMap(stagesOf)
    await table.each(async cell => cell.mode === 'outside a session' || cell.untilOnReplica())

    await servers.cluster.pause(REPLICA)
    await table.cells.find(({ mode }) => mode === 'commit wait')!.write(insert())
    return () => table[Symbol.asyncDispose]()
  })

  function stagesOf(cell: Cell): Stage[] {
    const stage = (sender: Sender, read: Stage['read']) => ({
      ...sender,
      cell,
      read,
      query: () => sender.db.withOptions(OPT_IN, read),
    })

    return sendersOf(cell, servers.engine).flatMap(sender => {
      const single = stage(sender, () => readAlone(sender))
      if (!canDefer || sender.transaction === undefined) return [single]
      return [single, stage({ ...sender, name: `${sender.name}, plain transaction` }, () => readInTransaction(sender))]
    })
  }

  async function readAlone({ open }: Sender) {
    const caller = await open()
    const rows = await caller.read(where).finally(() => caller.end?.())
    return servers.nodeAt(rows[0].port)
  }

  async function readInTransaction({ transaction }: Sender) {
    const result = await transaction!(async send => send(where))
    // Sequelize nests its rows in an array, and TypeORM returns them bare.
    return servers.nodeAt((result.rows ?? result).flat()[0].port)
  }

  /** Runs `story` in a new visitor's POST for each stage, and compares what it returns. */
  async function expectOf(
    chosen: readonly Stage[],
    story: (stage: Stage) => Promise<unknown>,
    expected: unknown,
    request?: CellRequestOptions,
  ) {
    expect(chosen).not.toHaveLength(0)
    for (const stage of chosen) {
      const send = () => stage.cell.request(() => story(stage), { method: 'POST', user: new User(), ...request })
      expect.soft((await afterChecks(send)).result, `${stage.name} × ${stage.cell.mode}`).toEqual(expected)
    }
  }

  const only = (name: string) => stages.filter(stage => stage.name === name)

  test('its concurrent siblings stay on the primary', async () => {
    await expectOf(stages, ({ read, query }) => Promise.all([read(), query(), read()]), ['primary', REPLICA, 'primary'])
  })

  test('so do the reads before and after it', async () => {
    await expectOf(stages, async ({ read, query }) => [await read(), await query(), await read()], [
      'primary',
      REPLICA,
      'primary',
    ])
  })

  test('work that outlives it returns to the primary', async () => {
    async function story({ db, read }: Stage) {
      const [later] = await db.withOptions(OPT_IN, async () => [new Promise(setImmediate).then(read)])
      return later
    }
    await expectOf(stages, story, 'primary')
  })

  test('a read that misses it because its function returned no promise is logged once', async () => {
    const logged = ({ cell }: Stage) => cell.application.log.filter(line => line.includes('returned no promise'))
    const afterReturn = ({ db }: Stage, work: () => Promise<unknown>) =>
      new Promise(resolve => db.withOptions(OPT_IN, () => setImmediate(() => resolve(work()))))
    const write = (stage: Stage) => DRIVERS[servers.engine].query(stage.db.pool, insert()).then(() => 'written')

    // Neither a write nor a GET needs the opt-in.
    await expectOf(only('pool.query'), stage => afterReturn(stage, () => write(stage)), 'written')
    await expectOf(stages, stage => afterReturn(stage, stage.read), REPLICA, GET)
    expect(stages.flatMap(logged)).toEqual([])

    await expectOf(stages, stage => afterReturn(stage, stage.read), 'primary')
    for (const stage of stages) expect(logged(stage), stage.name).toHaveLength(1)
  })

  test("it sees the client's earlier write", async () => {
    const user = new User()
    await stages[0].cell.write(insert(), { user })
    await expectOf(stages, ({ query }) => query(), 'primary', { user })
  })

  test.each([
    ['a client without a token', { authorization: 'Bearer ann' }],
    ['a subscription', { accept: 'text/event-stream' }],
  ])('%s keeps its precaution', async (_name, headers) => {
    await expectOf(stages, ({ query }) => query(), 'primary', { headers })
  })

  test('it weakens neither latest, commit wait, nor a read outside a session', async () => {
    const inOtherModes = table.cells.filter(({ mode }) => mode !== 'sessions').flatMap(stagesOf)
    await expectOf(inOtherModes, ({ query }) => query(), 'primary')

    async function story({ db, query }: Stage) {
      const nodes = [await db.withOptions({ guarantee: 'latest' }, query), await db.background.run(query)]
      db.currentSession!.setGuarantee('latest')
      return [...nodes, await query()]
    }
    await expectOf(stages, story, ['primary', 'primary', 'primary'])
  })

  test('it keeps monotonic reads', async () => {
    async function story({ db, read, query }: Stage) {
      db.currentSession!.setGuarantee('monotonic-reads')
      return [await query(), await db.withOptions({ ladder: [primary()] }, read), await query()]
    }
    await expectOf(only('pool.query'), story, [REPLICA, 'primary', 'primary'])
  })

  test.each([EVENTUAL, { scope: 'other' }])("a DataLoader's batch can undo its first caller's %o", async first => {
    async function story({ db, read }: Stage) {
      async function nodeOfSecondCaller(load: Stage['read']) {
        const loader = new DataLoader(async keys => Array(keys.length).fill(await load()))
        const [, node] = await Promise.all([db.withOptions(first, () => loader.load(1)), loader.load(2)])
        return node
      }
      const withRemedy = () => db.withOptions({ guarantee: 'read-your-writes', scope: [] }, read)

      await db.currentSession!.query(insert(), [], { scope: 'own' })
      return [await nodeOfSecondCaller(read), await nodeOfSecondCaller(withRemedy)]
    }
    await expectOf([...only('pool.query'), ...only('Knex')], story, [REPLICA, 'primary'], GET)
  })

  test('the shared cache serves it, but not the rest of the POST', async () => {
    async function story({ db }: Stage) {
      const cache = fencedCache(memoryCacheStore(), { ttlMs: 3_600_000, tombstoneMs: 3_600_000 })
      let loads = 0
      const get = () => cache.get(db.currentSession!, 'key', session => session.query(where).then(() => ++loads))
      return [await db.withOptions(OPT_IN, get), await db.withOptions(OPT_IN, get), await get()]
    }
    await expectOf(only('session.query'), story, [1, 1, 2])
  })

  test('the log names a client that drops its token, but only if a read has opted in', async () => {
    const [{ cell, log, read, query }] = only('pool.query')
    const withoutCookies = () => ({ method: 'POST', user: new User(), headers: { 'user-agent': 'script' } })

    async function isLoggedAfter(work: Stage['read']) {
      for (let round = 0; round < 5; round++) {
        await cell.write(insert(), withoutCookies())
        await cell.request(work, withoutCookies())
      }
      return log.some(line => line.includes('comes back without the new token'))
    }
    expect([await isLoggedAfter(read), await isLoggedAfter(query)]).toEqual([false, true])
  })

  if (!canDefer) return

  test('a request that only names its guarantee keeps its transactions on the primary', async () => {
    function story(stage: Stage) {
      stage.db.currentSession!.setGuarantee('read-your-writes')
      return Promise.all([readAlone(stage), readInTransaction(stage)])
    }
    await expectOf(only('Knex'), story, [REPLICA, 'primary'])
  })

  test('a transaction that outlives it moves to the primary', async () => {
    async function story({ db, cell }: Stage) {
      const client = await DRIVERS.postgres.checkOut(db.pool)
      const inside = await db.withOptions(OPT_IN, () => client.query('BEGIN').then(() => client.query(where)))
      const afterwards = await client.query(where)

      await client.query('COMMIT')
      client.release()
      return [cell.nodeOf(inside), cell.nodeOf(afterwards)]
    }
    await expectOf(only('client'), story, [REPLICA, 'primary'])
  })
})
