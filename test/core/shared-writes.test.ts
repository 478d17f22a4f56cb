import { describe, expect, test } from 'vitest'
import { ConfigurationError } from '../../src/index.ts'
import { keyOfObject, OBJECT_KEYS } from '../../src/modes/sessions/store/shared-writes.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { DOC, sharedWorld } from './shared-world.ts'

const SEEN = { value: 'new', guarantee: 'read-your-writes', possiblyLost: false }
const ON_REPLICA = { value: undefined, isOnPrimary: false, guarantee: 'read-your-writes' }

test('named users and readers of a named object see the write, and other reads stay on replicas', async () => {
  const { during, writer, write, readObject, readAs } = await sharedWorld()
  await write()
  expect([await readObject(), await readAs('ann')]).toMatchObject([ON_REPLICA, ON_REPLICA])

  await during(() => writer.shareWrites({ users: ['ann'], ...DOC }))
  expect([await readObject(), await readAs('ann')]).toMatchObject([SEEN, SEEN])
  expect([await readObject('other'), await readAs('bob')]).toMatchObject([ON_REPLICA, ON_REPLICA])
})

test('a worker that reads with latest shares its writes', async () => {
  const { during, open, write, readObject } = await sharedWorld()
  const worker = await open('worker', { guarantee: 'latest' })
  await write()
  await during(() => worker.shareWrites(DOC))
  expect(await readObject()).toMatchObject(SEEN)
})

describe('an included object', () => {
  test('stays included after identify(), in forks, beside other objects, and in a token', async () => {
    const { during, writer, reader, write, read } = await sharedWorld()
    await write()
    await during(() => writer.shareWrites(DOC))

    const session = reader.session()
    await session.includeWritesTo('doc')
    const [fork, token] = [session.fork(), session.token()]
    await during(() => session.identify('bob'))

    expect(await read(session, 'other')).toMatchObject(SEEN)
    expect(await read(session, 'other')).toMatchObject(SEEN)
    expect(await read(fork)).toMatchObject(SEEN)
    expect(await read(reader.session().merge(fork))).toMatchObject(SEEN)
    expect(await read(writer.session(token))).toMatchObject(SEEN)
  })

  test('is looked up again by a later call', async () => {
    const { during, writer, reader, write, read } = await sharedWorld()
    const session = reader.session()
    expect(await read(session, 'doc')).toMatchObject(ON_REPLICA)

    await write()
    await during(() => writer.shareWrites(DOC))
    expect(await read(session, 'doc')).toMatchObject(SEEN)
  })

  test("does not enter the reader's token, whether the store knows it or not", async () => {
    const { during, writer, reader, write, read } = await sharedWorld()
    await write()
    await during(() => writer.shareWrites(DOC))

    const session = reader.session()
    await read(session, 'doc')
    await read(session, 'never seen')
    expect(session.changed).toBe(false)
  })

  test('costs no lookup until a read needs one', async () => {
    const { reader, read, calls } = await sharedWorld()
    const session = reader.session()
    await session.includeWritesTo('doc')
    await session.includeWritesTo('doc')
    expect(calls).toEqual([])

    await read(session)
    await read(session)
    expect(calls).toEqual([`get ${keyOfObject('doc')}`])
  })

  test('needs no store', async () => {
    const { during, writer, write, readObject, log } = await sharedWorld({ store: undefined as never })
    await write()
    await during(() => writer.shareWrites(DOC))
    expect(await readObject()).toMatchObject(SEEN)
    expect(log.join()).not.toContain('no token store')

    await during(() => writer.shareWrites({ users: ['ann'] }))
    expect(log.join()).toContain('no token store')
  })
})

describe('no write is missed', () => {
  test('if the store forgets it', async () => {
    const { during, writer, write, readObject, readAs, forget, settle } = await sharedWorld()
    await write()
    await during(() => writer.shareWrites({ users: ['ann'], ...DOC }))
    forget()
    expect([await readObject(), await readObject(), await readAs('ann')]).toMatchObject([SEEN, SEEN, SEEN])

    await settle()
    expect(await readObject()).toMatchObject({ ...SEEN, isOnPrimary: false })
  })

  test('if the store does not take it', async () => {
    const { during, writer, write, readObject, readAs, faults } = await sharedWorld()
    faults.rejectsWrites = true
    await write()
    await during(() => writer.shareWrites({ users: ['ann'], ...DOC }))
    expect([await readObject(), await readAs('ann')]).toMatchObject([SEEN, SEEN])
  })

  test('if the writer cannot reach the primary for a while', async () => {
    const { cluster, during, pass, writer, write, readObject, readAs, settle } = await sharedWorld()
    await write()
    cluster.cut('writer', 'a')
    await during(() => writer.shareWrites({ users: ['ann'], ...DOC }))
    cluster.heal('writer', 'a')
    await pass(15_000)
    expect([await readObject(), await readAs('ann')]).toMatchObject([SEEN, SEEN])

    await settle()
    expect(await readObject()).toMatchObject({ ...SEEN, isOnPrimary: false })
  })

  test('if a single process cannot reach the primary for a while', async () => {
    const { cluster, during, pass, reader, write, readObject, readAs } = await sharedWorld({ store: memoryTokenStore() })
    await write()
    cluster.cut('reader', 'a')
    await during(() => reader.shareWrites({ users: ['ann'], ...DOC }))
    cluster.heal('reader', 'a')
    await pass(15_000)
    expect([await readObject(), await readAs('ann')]).toMatchObject([SEEN, SEEN])
  })
})

describe('a failover', () => {
  test('that loses the write is not reported to readers, even to one who has already read it', async () => {
    const world = await sharedWorld({ lostWrites: 'error' })
    const { cluster, during, pass, writer, reader, write, read, readObject } = world
    for (const replica of ['b', 'c']) cluster.cut('a', replica)
    await write()
    await during(() => writer.shareWrites(DOC))
    const early = reader.session()
    expect(await read(early, 'doc')).toMatchObject(SEEN)

    cluster.crash('a')
    cluster.resumeReplay('b')
    cluster.promote('b')
    await pass(5_000)

    const untold = { value: undefined, guarantee: 'read-your-writes', possiblyLost: false }
    expect([await read(early), await readObject()]).toMatchObject([untold, untold])
  })

  test('that loses the write is not reported to a reader whose clock was set back', async () => {
    const { cluster, simulation, during, pass, open, write, read } = await sharedWorld()
    const clock = simulation.clock('late')
    const session = (await open('late', { clock, store: undefined })).session()
    for (const replica of ['b', 'c']) cluster.cut('a', replica)
    await write()
    await during(() => session.includeWritesTo('doc'))
    expect(await read(session)).toMatchObject(SEEN)

    clock.jumpWall(-60_000)
    cluster.crash('a')
    cluster.resumeReplay('b')
    cluster.promote('b')
    await pass(5_000)

    expect(await read(session)).toMatchObject({ value: undefined, guarantee: 'read-your-writes', possiblyLost: false })
  })

  test('that loses the write during a read on a replica is not reported either', async () => {
    const { cluster, during, pass, writer, reader, write } = await sharedWorld()
    cluster.cut('a', 'b')
    cluster.resumeReplay('c')
    await write()
    await during(() => writer.shareWrites(DOC))
    await pass(1_000)

    cluster.server('c').readDelayMs = 4_000
    const session = reader.session()
    await session.includeWritesTo('doc')
    const reading = session.read(['k'])
    await pass(100)
    cluster.crash('a')
    cluster.resumeReplay('b')
    cluster.promote('b')

    await during(() => reading)
    expect(reader.status()).toContainEqual(expect.objectContaining({ node: 'b', role: 'primary' }))
    expect(session.lastOutcome).toMatchObject({ node: 'c', possiblyLost: false })
  })

  test('that keeps the write keeps readers off a replica that lacks it, until that has caught up', async () => {
    const { cluster, during, pass, writer, write, readObject, settle } = await sharedWorld()
    cluster.resumeReplay('b')
    await write()
    await during(() => writer.shareWrites(DOC))
    await pass(1_000)

    cluster.crash('a')
    cluster.promote('b')
    cluster.follow('c', 'b')
    await pass(5_000)
    expect([await readObject(), await readObject()]).toMatchObject([SEEN, SEEN])

    await settle()
    expect(await readObject()).toMatchObject({ ...SEEN, isOnPrimary: false })
  })
})

test('while the primary is down, a replica serves the reader with the outcome eventual', async () => {
  const { cluster, during, pass, writer, write, readObject } = await sharedWorld()
  await write()
  await during(() => writer.shareWrites(DOC))
  cluster.crash('a')
  await pass(2_000)
  expect(await readObject()).toMatchObject({ value: undefined, guarantee: 'eventual', possiblyLost: false })
})

test.each([0, 1_200])('a primary that has been silent for %i ms delays a reader no longer than a known user', async silentMs => {
  async function delayOf(kind: 'readObject' | 'readAs', name: string): Promise<number> {
    const world = await sharedWorld()
    await world.pass(1_500)
    world.cluster.cut('reader', 'a')
    await world.pass(silentMs)

    const start = world.simulation.now()
    await world[kind](name)
    return Math.round((world.simulation.now() - start) / 100)
  }

  const ofUser = await delayOf('readAs', 'bob')
  expect(await delayOf('readObject', 'doc')).toBeLessThanOrEqual(ofUser)
  expect(await delayOf('readObject', 'never seen')).toBeLessThanOrEqual(ofUser)
})

describe('inside a transaction', () => {
  test.each(['known', 'unknown'])('of a session that is %s, it takes effect at the commit', async kind => {
    const { during, writer, readObject } = await sharedWorld()
    const session = writer.session()
    await during(() =>
      session.transaction(async transaction => {
        await writer.shareWrites(DOC, kind === 'known' ? session : undefined)
        await transaction.write([['k', 'new']])
      }),
    )
    expect(await readObject()).toMatchObject(SEEN)
  })

  test('a rollback shares nothing, then or later', async () => {
    const { during, writer, calls } = await sharedWorld()
    const session = writer.session()
    const rolledBack = during(() =>
      session.transaction(async transaction => {
        await transaction.write([['k', 'new']])
        await writer.shareWrites(DOC, session)
        throw new Error('changed my mind')
      }),
    )
    await expect(rolledBack).rejects.toThrow('changed my mind')
    await during(() => session.transaction(transaction => transaction.write([['k', 'later']])))
    expect(calls).toEqual([])
  })

  test('a write that the session has committed beside it is shared at once', async () => {
    const { during, writer, reader } = await sharedWorld()
    const [session, mate] = [writer.session(), reader.session()]
    const rows = await during(() =>
      session.transaction(async () => {
        await session.write([['k', 'new']])
        await writer.shareWrites(DOC, session)
        await mate.includeWritesTo('doc')
        return mate.read(['k'])
      }),
    )
    expect(rows).toMatchObject([{ value: 'new' }])
  })

  test('with too many names to keep, the commit is shared with everybody', async () => {
    const { during, writer, readAs, calls } = await sharedWorld()
    const session = writer.session()
    const many = (prefix: string) => Array.from({ length: 10_000 }, (_, i) => `${prefix}${i}`)
    await during(() =>
      session.transaction(async transaction => {
        await transaction.write([['k', 'new']])
        for (const users of [['ann'], many('x'), many('y')]) await writer.shareWrites({ users }, session)
      }),
    )
    expect(calls).toEqual([])
    expect(await readAs('ann')).toMatchObject(SEEN)
  })
})

test('with commit wait, neither method uses the store', async () => {
  const { during, writer, reader, calls } = await sharedWorld({ guarantee: 'commit-wait' })
  await during(() => writer.shareWrites({ users: ['ann'], ...DOC }))
  const session = reader.session()
  await session.includeWritesTo('doc')
  await during(() => session.read(['k']))
  expect(calls).toEqual([])
})

test('any number of objects takes a bounded number of keys, which never change', async () => {
  const { during, writer, calls } = await sharedWorld()
  await during(() => writer.shareWrites({ objects: Array.from({ length: 10_000 }, (_, i) => `document:${i}`) }))
  expect(calls.length).toBeLessThanOrEqual(OBJECT_KEYS)
  expect(keyOfObject('document:12')).toMatchInlineSnapshot(`"tidemark objects 841"`)
})

test.each([
  [undefined, 'takes an object of options'],
  [{}, 'needs users or objects'],
  [{ user: 7 }, 'did you mean users?'],
  [{ users: 7 }, 'users must be a list of at most 10000 user ids'],
  [{ users: [7, undefined] }, 'not a list with undefined'],
  [{ users: [{ id: 7 }] }, 'not a list with'],
  [{ users: Array(10_001).fill(7) }, 'not a list of 10001. Name an object'],
  [{ objects: [12] }, "names such as 'document:12', not a list with 12"],
  [{ objects: [''] }, 'not a list with'],
])('shareWrites() refuses bad input (%#)', async (audience, message) => {
  const { writer } = await sharedWorld({ guarantee: 'commit-wait' })
  await expect(writer.shareWrites(audience as never)).rejects.toThrow(message)
})

test.each([undefined, '', 12, ['doc'], String({})])('includeWritesTo() refuses %j', async object => {
  const { reader } = await sharedWorld()
  await expect(reader.session().includeWritesTo(object as never)).rejects.toThrow(ConfigurationError)
})
