/** The replica is paused throughout. Prisma is in `test/examples/stacks/prisma-options.ts`, since it needs a generated client. */
import { beforeAll, expect, onTestFinished, test } from 'vitest'
import type { RoutingOptions } from '../../src/engines/postgres/index.ts'
import { appliedOn, COMMITTED, fencedCache, memoryCacheStore, primary, replica, stale } from '../../src/index.ts'
import { afterChecks } from '../support/replicas.ts'
import { DRIVERS } from './table/drivers.ts'
import { type Caller, describeRule, type Exception, newId, REPLICA, Table, User } from './table/index.ts'
import { type Sender, sendersOf } from './table/senders.ts'

const ANY_LAG = { maxLagMs: 600_000 }
const LATEST = { guarantee: 'latest' } as const
const EVENTUAL = { guarantee: 'eventual' } as const
const STALE = { ladder: [replica(ANY_LAG), stale(ANY_LAG)] }
const UNHELD = { writePolicy: COMMITTED }
const HELD = { writePolicy: appliedOn('all', { timeoutMs: 20 }) }

const except: Exception = ({ path, mode }) => {
  if (path === 'proxy') return 'its clients have no database object'
  return mode !== 'sessions' && !(path === 'client' && mode === 'commit wait') && 'the stories open their own sessions'
}

const insert = (id = newId()) => `INSERT INTO notes VALUES (${id})`

/** How a statement has ended, however the ORM wraps the error. */
async function endOf(statement: PromiseLike<unknown>): Promise<string> {
  try {
    await statement
    return 'done'
  } catch (error) {
    const text = `${error} ${error.cause}`
    if (text.includes('cannot take effect inside an open transaction')) return 'refused'
    if (text.includes('the write is committed')) return 'held'
    throw error
  }
}

interface Stage extends Sender {
  /** Resolves to the node that serves a read. */
  read(): Promise<string | undefined>
  write(): Promise<unknown>
}

describeRule('options reach the statements of their function, and no others', {}, servers => {
  const where = `SELECT port FROM ${servers.here}`
  let table: Table
  let senders: Sender[]

  beforeAll(async () => {
    table = await Table.open(servers, { except, isComplete: true, options: { ladder: [replica(ANY_LAG), primary()] } })
    senders = table.cells.filter(({ mode }) => mode === 'sessions').flatMap(cell => sendersOf(cell, servers.engine))
    await table.each(cell => cell.untilOnReplica())

    await servers.cluster.pause(REPLICA)
    await servers.cluster.query('primary', insert())
    return () => table[Symbol.asyncDispose]()
  })

  function stageOf(sender: Sender): Stage {
    async function send<T>(work: (caller: Caller) => Promise<T>): Promise<T> {
      const caller = await sender.open()
      try {
        return await work(caller)
      } finally {
        await caller.end?.()
      }
    }
    return {
      ...sender,
      read: async () => servers.nodeAt((await send(caller => caller.read(where)))[0]?.port),
      write: () => send(caller => caller.write(insert())),
    }
  }

  /** Runs `story` in a new session for each sender, and compares what it returns. */
  async function expectOf(chosen: readonly Sender[], story: (stage: Stage) => Promise<unknown>, expected: unknown) {
    expect(chosen).not.toHaveLength(0)
    for (const sender of chosen) {
      const { result } = await afterChecks(() => sender.db.session().run(() => story(stageOf(sender))))
      expect.soft(result, sender.name).toEqual(expected)
    }
  }

  const only = (name: string) => senders.filter(sender => sender.name === name)
  const withTransactions = () => senders.filter(({ transaction }) => transaction !== undefined)
  /** A read-only transaction needs all of the session's writes. */
  const withScopedReads = () => senders.filter(({ name }) => name !== 'transaction')

  /** Sends a statement with `options` between two concurrent siblings without them. */
  const amongSiblings = <T>({ db }: Stage, options: RoutingOptions, send: () => Promise<T>) =>
    Promise.all([send(), db.withOptions(options, send), send()])

  /** Starts `send` from within a call with `options`, but only after that call has ended. */
  async function outliving<T>({ db }: Stage, options: RoutingOptions, send: () => Promise<T>): Promise<T> {
    let resume!: () => void
    const [later] = await db.withOptions(options, async () => [new Promise<void>(resolve => (resume = resolve)).then(send)])
    resume()
    return later
  }

  test('latest', async () => {
    await expectOf(senders, stage => amongSiblings(stage, LATEST, stage.read), [REPLICA, 'primary', REPLICA])
  })

  test.each([
    ['eventual', EVENTUAL],
    ['ladder', STALE],
  ])('%s', async (_name, options) => {
    const story = (stage: Stage) => stage.write().then(() => amongSiblings(stage, options, stage.read))
    await expectOf(senders, story, ['primary', REPLICA, 'primary'])
  })

  test('scope', async () => {
    async function story(stage: Stage) {
      const { db, read, write } = stage
      await db.withOptions({ scope: 'a' }, write)
      return { other: await amongSiblings(stage, { scope: 'b' }, read), same: await db.withOptions({ scope: 'a' }, read) }
    }
    // A cursor reports its end before its position is known, so the session's next read goes to the primary in any scope.
    const writingByPool = (stage: Stage) => story({ ...stage, write: stageOf(only('pool.query')[0]).write })

    const expected = { other: ['primary', REPLICA, 'primary'], same: 'primary' }
    await expectOf(withScopedReads(), stage => (stage.name === 'cursor' ? writingByPool(stage) : story(stage)), expected)
  })

  test('writePolicy', async () => {
    await expectOf(senders, stage => amongSiblings(stage, HELD, () => endOf(stage.write())), ['done', 'held', 'done'])
  })

  test('a lazy query starts with the options', async () => {
    async function story({ db, open }: Stage) {
      const { write } = await open()
      return endOf(db.withOptions(HELD, () => write(insert())))
    }
    await expectOf(only('Drizzle'), story, 'held')
  })

  test("the response's token covers a write whose policy has timed out", async () => {
    await table.each(
      async cell => {
        const user = new User()
        const write = (caller: Caller) => endOf(cell.application.db.withOptions(HELD, () => caller.write(insert())))

        expect(await cell.request(write, { method: 'POST', user })).toBe('held')
        expect(cell.nodeOf(await cell.read(where, { user }))).toBe('primary')
      },
      ({ mode }) => mode !== 'sessions' && 'there is no token',
    )
  })

  test('a POST can opt out, also with commit wait', async () => {
    for (const cell of table.cells.filter(({ path }) => path === 'client')) {
      const { db } = cell.application
      async function story({ read }: Caller) {
        await db.currentSession!.query(insert())
        return [await read(where), await db.withOptions(EVENTUAL, () => read(where))].map(rows => cell.nodeOf(rows))
      }
      const { result } = await afterChecks(() => cell.request(story, { method: 'POST' }))
      expect(result, cell.name).toEqual(['primary', REPLICA])
    }
  })

  test('statements that queue on one client keep their own options', async () => {
    async function story(stage: Stage) {
      const client = await stage.open()
      onTestFinished(() => void client.end!())
      return amongSiblings(stage, HELD, () => endOf(client.write(insert())))
    }
    await expectOf(only('client'), story, ['done', 'held', 'done'])
  })

  test('inner options override outer ones, and inherit the rest', async () => {
    async function story({ db, read, write }: Stage) {
      await write()
      return db.withOptions({ ...EVENTUAL, ...UNHELD }, async () => [
        await db.withOptions(LATEST, read),
        await db.withOptions({ guarantee: undefined }, read),
        await db.withOptions(HELD, () => endOf(write())),
      ])
    }
    await expectOf(senders, story, ['primary', REPLICA, 'held'])
  })

  test('work that outlives the function loses the options that weaken it', async () => {
    async function story(stage: Stage) {
      const { db, read, write } = stage
      await db.withOptions({ scope: 'a' }, write)
      const reads = [EVENTUAL, STALE, { scope: 'b' }].map(options => outliving(stage, options, read))
      const unheld = () => outliving(stage, UNHELD, write)
      return [...(await Promise.all(reads)), await endOf(db.session(undefined, HELD).run(unheld))]
    }
    await expectOf(senders, story, ['primary', 'primary', 'primary', 'held'])
  })

  test('work that outlives the function keeps the options that strengthen it', async () => {
    const story = async (stage: Stage) => [
      await outliving(stage, LATEST, stage.read),
      await outliving(stage, { ladder: [primary()] }, stage.read),
      await endOf(outliving(stage, HELD, stage.write)),
    ]
    await expectOf(only('pool.query'), story, ['primary', 'primary', 'held'])
  })

  test('a write that outlives its scope does not fall into the outer one', async () => {
    async function story(stage: Stage) {
      await stage.db.withOptions({ scope: 'a' }, () => outliving(stage, { scope: 'b' }, stage.write))
      return stage.db.withOptions({ scope: 'b' }, stage.read)
    }
    await expectOf(only('pool.query'), story, 'primary')
  })

  test('outside a session, only an option makes a read weaker', async () => {
    const story = ({ db, read }: Stage) =>
      db.background.run(() => Promise.all([{ scope: 'a' }, UNHELD, LATEST, EVENTUAL].map(each => db.withOptions(each, read))))
    await expectOf(senders, story, ['primary', 'primary', 'primary', REPLICA])
  })

  test("outside a session, the database's stale rung serves no read", async () => {
    const onlyOne: Exception = ({ path, mode }) => (path !== 'pool.query' || mode !== 'sessions') && 'one database is enough'
    const anyReplica = { name: 'any', fenced: false, step: ({ cluster }) => cluster.node(REPLICA) }
    await using lenient = await Table.open(servers, { except: onlyOne, options: { ladder: [anyReplica, primary()] } })
    await lenient.each(cell => cell.untilOnReplica())

    const story = ({ db, read }: Stage) =>
      db.background.run(() => Promise.all([UNHELD, LATEST].map(each => db.withOptions(each, read))))
    await expectOf(sendersOf(lenient.cells[0], servers.engine), story, ['primary', 'primary'])
  })

  test('a policy around a transaction holds its commit', async () => {
    const story = (stage: Stage) => amongSiblings(stage, HELD, () => endOf(stage.transaction!(async send => send(insert()))))
    await expectOf(withTransactions(), story, ['done', 'held', 'done'])
  })

  test("a client's next transaction does not get the policy of the previous one", async () => {
    async function story({ db, open }: Stage) {
      const client = await open()
      onTestFinished(() => void client.end!())
      const commit = () => endOf(client.write(insert()).then(() => client.write('COMMIT')))

      return [await db.withOptions(HELD, () => client.write('BEGIN')).then(commit), await client.write('BEGIN').then(commit)]
    }
    await expectOf(only('client'), story, ['held', 'done'])
  })

  test('a scope applies inside a transaction', async () => {
    async function story({ db, read, transaction }: Stage) {
      await transaction!(async send => db.withOptions({ scope: 'a' }, () => send(insert())))
      return [await db.withOptions({ scope: 'b' }, read), await db.withOptions({ scope: 'a' }, read)]
    }
    await expectOf(withTransactions(), story, [REPLICA, 'primary'])
  })

  test('an inner scope overrides that of session.transaction()', async () => {
    async function story({ db, read }: Stage) {
      await db.currentSession!.transaction(tx => db.withOptions({ scope: 'b' }, () => tx.query(insert())), { scope: 'a' })
      return db.withOptions({ scope: 'b' }, read)
    }
    await expectOf(only('session.query'), story, 'primary')
  })

  test('a policy inside a transaction fails the write before it is sent', async () => {
    async function story({ db, transaction }: Stage) {
      const id = newId()
      const end = await transaction!(send => endOf(db.withOptions(HELD, () => send(insert(id)))))
      return [end, await servers.cluster.query('primary', `SELECT id FROM notes WHERE id = ${id}`)]
    }
    await expectOf(withTransactions(), story, ['refused', []])
  })

  test('latest inside a read-only transaction fails the read', async () => {
    const story = ({ db }: Stage) =>
      endOf(db.currentSession!.transaction(tx => db.withOptions(LATEST, () => tx.query(where)), { readOnly: true }))
    await expectOf(only('session.query'), story, 'refused')
  })

  test('an opt-out inside a transaction is logged once, and one around it is not', async () => {
    const [{ db, log, transaction }] = only('Knex')
    const lines = () => log.filter(line => line.includes('withOptions()'))

    await db.withOptions(EVENTUAL, () => transaction!(async send => db.withOptions({ scope: 'a' }, () => send(where))))
    expect(lines()).toEqual([])

    await transaction!(send => db.withOptions(EVENTUAL, async () => [await send(where), await send(where)]))
    expect(lines()).toEqual([expect.stringContaining('guarantee cannot take effect inside an open transaction')])
  })

  test('a scope for a read-only transaction is logged', async () => {
    const { db, log, read } = stageOf(only('transaction')[0])
    await db.session().run(() => db.withOptions({ scope: 'a' }, read))

    expect(log).toContainEqual(expect.stringContaining('scope does not apply to a read-only transaction'))
  })

  test('a fork gets the options, and another session is logged instead', async () => {
    async function story({ db, log, read, write }: Stage) {
      await write()
      const sessions = [db.currentSession!.fork(), db.session(db.currentSession!.token())]
      const nodes = await db.withOptions(EVENTUAL, () => Promise.all(sessions.map(each => each.run(read))))
      return [...nodes, log.some(line => line.includes('through another session'))]
    }
    await expectOf(only('pool.query'), story, [REPLICA, 'primary', true])
  })

  test('the shared cache serves no stale value to latest', async () => {
    async function story({ db }: Stage) {
      const cache = fencedCache(memoryCacheStore(), { ttlMs: 3_600_000, tombstoneMs: 3_600_000 })
      const load = async session => servers.nodeAt(DRIVERS[servers.engine].rowsIn(await session.query(where))[0].port)
      const get = () => cache.get(db.currentSession!, 'node', load)
      return [await get(), await db.withOptions(LATEST, get)]
    }
    await expectOf(only('session.query'), story, [REPLICA, 'primary'])
  })

  test('bad arguments are errors', () => {
    const [{ db }] = senders
    const work = () => expect.unreachable()

    expect(() => db.withOptions({ scopes: 'a' } as never, work)).toThrow('did you mean scope?')
    expect(() => db.withOptions({ guarantee: 'strong' } as never, work)).toThrow(/guarantee must be .*latest.*eventual/)
    expect(() => db.withOptions(LATEST, Promise.resolve() as never)).toThrow('work must be a function')
  })
})
