import { describe, expect, test } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { sessionCache } from '../../src/modes/session-cache/session-cache.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import type { ConsistencyToken } from '../../src/modes/sessions/token/codec.ts'
import { notReady } from '../../src/modes/strategies/degrade.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { listen } from '../../test/core/fixtures.ts'
import { simulatedWorld } from '../../test/engines/simulated-world.ts'
import { SimulatedCluster } from './cluster.ts'
import { ServerError } from './protocol.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from './simulated-database.ts'
import type { Simulation } from './simulation.ts'

const SECRET = 'a secret for simulated tokens'

async function opened(
  create: (simulation: Simulation) => SimulatedCluster,
  config: Partial<SimulatedDatabaseConfig> = {},
  seed?: number,
) {
  const world = simulatedWorld(create, seed)
  const { cluster, simulation, during } = world
  const clock = simulation.clock('router')
  const db = await during(() => simulatedDatabase(cluster, { from: 'router', clock, secret: SECRET, ...config }))
  return { ...world, db }
}

const physical = (simulation: Simulation) => new SimulatedCluster(simulation)

test('the list of nodes is replaced when a node leaves or joins', async () => {
  const { db, during } = await opened(physical)
  const lists = [db.core.nodes]
  expect(db.core.nodes).toBe(lists[0])

  await during(() => db.removeNode('b'))
  lists.push(db.core.nodes)
  await during(() => db.addNode({ id: 'b' }))
  lists.push(db.core.nodes)

  expect(lists.map(list => list.map(({ spec }) => spec.id).join())).toEqual(['a,b,c', 'a,c', 'a,c,b'])
  await during(() => db.close())
})

describe('a session', () => {
  test('that reads again and again after a write spares the primary as soon as a replica has it', async () => {
    const { db, during } = await opened(physical)
    const session = db.session()
    let byPrimary = 0
    for (let round = 0; round < 20; round++) {
      await during(() => session.write([['k', String(round)]]))
      for (let i = 0; i < 20; i++) {
        expect(await during(() => session.read(['k']))).toEqual([expect.objectContaining({ value: String(round) })])
        byPrimary += Number(session.lastOutcome?.node === 'a')
      }
    }
    expect(byPrimary).toBeLessThan(100)
    await during(() => db.close())
  })

  test('reads its own writes from any node that has them, also on another device', async () => {
    const { cluster, db, during } = await opened(physical)
    cluster.pauseReplay('b')
    const session = db.session()
    expect(
      await during(() =>
        session.write([
          ['k', '1'],
          ['l', '2'],
        ]),
      ),
    ).toEqual([
      { key: 'k', value: '1', prev: null },
      { key: 'l', value: '2', prev: null },
    ])
    const other = db.session(session.token())
    expect(await during(() => other.read(['l', 'k', 'm']))).toEqual([
      { key: 'l', value: '2', prev: null },
      { key: 'k', value: '1', prev: null },
      { key: 'm', value: null, prev: null },
    ])
    expect(other.lastOutcome).toMatchObject({ guarantee: 'read-your-writes' })
    expect(other.lastOutcome?.node).not.toBe('b')
    await during(() => db.close())
  })

  test('with scopes, a read does not wait for writes of other scopes', async () => {
    const { cluster, db, during } = await opened(physical, { ladder: [replica(), notReady({ retryAfterMs: 10 })] })
    for (const id of ['b', 'c']) cluster.pauseReplay(id)
    const session = db.session()
    await during(() => session.write([['k', '1']], { scope: 'mine' }))
    await expect(during(() => session.read(['k'], { scope: 'mine' }))).rejects.toMatchObject({ code: 'TIDEMARK_NOT_READY' })
    expect(await during(() => session.read(['l'], { scope: 'other' }))).toMatchObject([{ value: null }])
  })

  test('its own values come from its cache until a replica has them', async () => {
    const { cluster, db, during } = await opened(physical, { ladder: [replica(), sessionCache({ ttlMs: 60_000 }), primary()] })
    for (const id of ['b', 'c']) cluster.pauseReplay(id)
    const session = db.session(undefined, { user: 'ann' })
    // A known user without a token may have written on another device. The primary's position settles that.
    await during(() => session.read(['k']))
    await during(() => session.write([['k', '1']], { cache: 'the k' }))
    expect(await during(() => session.read(['k'], { cache: 'the k' }))).toEqual([{ key: 'k', value: '1', prev: null }])
    expect(session.lastOutcome?.rung).toBe('sessionCache')
    const stranger = db.session(undefined, { user: 'bob' })
    await during(() => stranger.read(['k'], { cache: 'the k' }))
    expect(stranger.lastOutcome?.rung).not.toBe('sessionCache')
  })

  test('a transaction takes effect as a whole, or not at all', async () => {
    const { db, during } = await opened(physical)
    const session = db.session()
    const seen = await during(() =>
      session.transaction(async transaction => {
        await transaction.write([['k', '1']])
        await transaction.write([
          ['k', '2'],
          ['l', '3'],
        ])
        return transaction.read(['k'])
      }),
    )
    expect(seen).toEqual([{ key: 'k', value: '2', prev: '1' }])
    const failed = during(() =>
      session.transaction(async transaction => {
        await transaction.write([['k', '4']])
        throw new Error('changed my mind')
      }),
    )
    await expect(failed).rejects.toThrow('changed my mind')
    expect(await during(() => session.read(['k', 'l']))).toMatchObject([{ value: '2' }, { value: '3' }])
    const readOnly = { readOnly: true }
    const nodes = new Set<string | undefined>()
    for (let i = 0; i < 10; i++) {
      const rows = await during(() => session.transaction(transaction => transaction.read(['k']), readOnly))
      expect(rows).toMatchObject([{ value: '2' }])
      nodes.add(session.lastOutcome?.node)
    }
    expect(nodes.has('b') || nodes.has('c')).toBe(true)
    const refused = during(() => session.transaction(transaction => transaction.write([['k', '5']]), readOnly))
    await expect(refused).rejects.toBeInstanceOf(ServerError)
  })

  test('a COMMIT without an answer makes the session uncertain, so its next read sees the write', async () => {
    const { cluster, db, during, pass } = await opened(physical)
    for (const id of ['b', 'c']) cluster.pauseReplay(id)
    const session = db.session()
    const answer = session
      .transaction(async transaction => {
        await transaction.write([['k', '1']])
        cluster.cut('a', 'router', { oneWay: true })
      })
      .catch(String)
    await pass(100)
    cluster.reset('router', 'a')
    cluster.heal('a', 'router')
    expect(await during(() => answer)).toContain('reset')
    expect(session.history.uncertain).toBe(true)
    expect(await during(() => session.read(['k']))).toMatchObject([{ value: '1' }])
  })

  test('a transaction does not commit on a primary that was replaced meanwhile', async () => {
    const { cluster, simulation, db, during } = await opened(physical)
    const committing = during(() =>
      db.session().transaction(async transaction => {
        await transaction.write([['k', '1']])
        cluster.promote('b')
        cluster.follow('c', 'b')
        db.core.usePrimary('b')
        await simulation.sleep(2_000)
        expect(db.core.cluster.primary?.id).toBe('b')
      }),
    )
    await expect(committing).rejects.toMatchObject({ code: 'TIDEMARK_OUTCOME_UNKNOWN' })
    expect(cluster.server('a').data.has('k')).toBe(false)
  })

  test('a write without an answer makes the session uncertain, until the primary has answered', async () => {
    const { cluster, db, during, pass } = await opened(physical)
    const session = db.session()
    await during(() => session.write([['k', '1']]))
    cluster.cut('a', 'router', { oneWay: true })
    const answer = session.write([['k', '2']]).catch(String)
    await pass(50)
    cluster.reset('router', 'a')
    cluster.heal('a', 'router')
    expect(await during(() => answer)).toContain('reset')
    expect(session.history.uncertain).toBe(true)
    expect(await during(() => session.read(['k']))).toMatchObject([{ value: '2', prev: '1' }])
    expect(session.lastOutcome?.guarantee).toBe('read-your-writes')
    expect(session.history.uncertain).toBe(false)
  })

  test.each([
    { far: 'asks', heals: true, outcome: { node: 'b', guarantee: 'read-your-writes', possiblyLost: false }, value: '2' },
    {
      far: 'gets no response to its poll',
      heals: false,
      outcome: { node: 'a', guarantee: 'eventual', possiblyLost: true },
      value: '1',
    },
  ])(
    'a write whose answer is lost is looked for in the history that it was sent to, by a router that has not heard of it and $far',
    async ({ heals, outcome, value }) => {
      const { cluster, simulation, db, during, pass } = await opened(physical)
      const clock = simulation.clock('far')
      const far = await during(() => simulatedDatabase(cluster, { from: 'far', clock, secret: SECRET, pollIntervalMs: 10_000 }))
      const session = db.session()
      await during(() => session.write([['k', '1']]))
      await pass(1_000)
      // There are two primaries, and one router can only reach the old one.
      for (const id of ['b', 'c']) cluster.cut('far', id)
      cluster.promote('b')
      cluster.follow('c', 'b')
      await pass(1_000)
      await during(() => db.session().write([['l', 'over a connection that the next one finds']]))
      cluster.cut('b', 'router', { oneWay: true })
      const answer = session.write([['k', '2']]).catch(String)
      await pass(50)
      cluster.reset('router', 'b')
      expect(await during(() => answer)).toContain('reset')
      expect(session.history.uncertain).toBe(true)
      if (heals) for (const id of ['b', 'c']) cluster.heal('far', id)
      const other = far.session(session.token())
      expect(far.core.cluster.primary?.id).toBe('a')
      expect(await during(() => other.read(['k']))).toMatchObject([{ value }])
      expect(other.lastOutcome).toMatchObject(outcome)
      expect(other.history.uncertain).toBe(false)
    },
  )

  test('when a server fails before it answers a write, the next primary has the write and reports no loss', async () => {
    const { cluster, db, during, pass } = await opened(physical)
    const session = db.session()
    await during(() => session.write([['k', '1']]))
    cluster.cut('a', 'router', { oneWay: true })
    const answer = session.write([['k', '2']]).catch(String)
    await pass(50)
    cluster.powerOff('a')
    cluster.promote('b')
    await during(() => answer)
    expect(session.history.uncertain).toBe(true)
    await pass(2_000)
    expect(await during(() => session.read(['k']))).toMatchObject([{ value: '2' }])
    expect(session.lastOutcome).toMatchObject({ node: 'b', guarantee: 'read-your-writes', possiblyLost: false })
  })

  test('an acknowledged write whose position was lost is known on the other devices of its user', async () => {
    const { cluster, db, during, pass } = await opened(physical, {
      store: memoryTokenStore(),
      ladder: [replica(), primary()],
    })
    const device = () => db.session(undefined, { user: 'ann' })
    await during(() => device().write([['before', '1']]))
    await pass(2_000)
    for (const from of cluster.ids) for (const to of cluster.ids) if (from !== to) cluster.cut(from, to)
    const session = device()
    const rows = await during(() =>
      db.core.executor.write(session, {}, async lease => {
        const { rows } = await lease.connection.request({ kind: 'write', values: [['k', '2']], asyncCommit: false })
        return { result: rows, captured: undefined, release: () => lease.release() }
      }),
    )
    // The session's own token still says that a write is in doubt. The other sessions have no such token.
    expect(session.history.uncertain).toBe(true)
    for (let i = 0; i < 6; i++) {
      const other = device()
      expect(await during(() => other.read(['k']))).toContainEqual(rows[0])
      expect(other.lastOutcome?.guarantee).toBe('read-your-writes')
    }
    await during(() => db.close())
  })

  test('reads and failed writes on the primary do not count as writes', async () => {
    const { db, during } = await opened(physical)
    const session = db.session()
    const send = (isRead: boolean, error?: Error) =>
      during(() =>
        db.core.executor.write(session, isRead ? { read: {} } : {}, async lease => ({
          error,
          captured: Position.at(lease.writes!, 1n),
          release: () => {
            lease.release()
            return error
          },
        })),
      )
    const writes = listen('tidemark:write')
    await send(true)
    await expect(send(false, new Error('a value that is there already'))).rejects.toThrow('there already')
    expect(writes).toEqual([])
    await send(false)
    expect(writes).toMatchObject([{ node: 'a' }])
  })

  test('explain() says that it does not read the token store', async () => {
    const said = 'entry in the token store was not checked'
    const without = await opened(physical)
    expect(without.db.core.explain(undefined, { user: 'ann' }).needs).not.toContain(said)
    const { db } = await opened(physical, { store: memoryTokenStore() })
    expect(db.core.explain(undefined, { user: 'ann' }).needs).toContain(said)
    expect(db.core.explain(undefined).needs).not.toContain(said)
  })

  test('after a promotion, an old connection is checked again before it takes a write', async () => {
    const { cluster, db, during, pass } = await opened(physical, { ladder: [replica()] })
    for (let i = 0; i < 5; i++) await during(() => db.session().read(['k']))
    const { size } = cluster.server('b').backends
    expect(size).toBe(2)
    cluster.promote('b')
    cluster.follow('c', 'b')
    await pass(2_000)
    const session = db.session()
    await during(() => session.write([['k', 'new']]))
    expect(session.history.writes.entries[0]?.lineage).toMatch(/\/2$/)
    expect([cluster.server('b').data.get('k')?.value, cluster.server('b').backends.size]).toEqual(['new', size])
  })

  test("behind a balanced address, the server's position is queried before the read takes its snapshot", async () => {
    const nodes = [{ id: 'a' }, { id: 'readers', balanced: true }]
    const create = (simulation: Simulation) => {
      const cluster = new SimulatedCluster(simulation, { times: { replayMs: [0.5, 4] } })
      cluster.balance('readers', ['b', 'c'])
      // Messages that are sent together arrive one by one, and the servers go on in between.
      for (const id of ['b', 'c']) cluster.setLink('router', id, { delayMs: 0.1, jitterMs: 3 })
      return cluster
    }
    const { db, during } = await opened(create, { nodes, ladder: [replica(), primary()] })
    const served = new Set<string>()
    const missed: number[] = []
    for (let i = 0; i < 200; i++) {
      const session = db.session()
      await during(() => session.write([['k', String(i)]]))
      const [row] = await during(() => session.read(['k']))
      served.add(session.lastOutcome!.node)
      if (row?.value !== String(i)) missed.push(i)
    }
    expect(missed).toEqual([])
    expect(served).toEqual(new Set(['a', 'readers']))
  })

  test('a statement is cut when its caller gives up, and when it takes too long', async () => {
    const { cluster, db, during, simulation } = await opened(physical, { statementTimeoutMs: 300, ladder: [primary()] })
    await during(() => db.session().read(['k']))
    cluster.freeze('a')
    const startedAt = simulation.now()
    await expect(during(() => db.session().write([['k', '1']]))).rejects.toThrow('did not answer in time')
    expect(simulation.now() - startedAt).toBeLessThan(400)
    cluster.thaw('a')
    await during(() => db.session().read(['k']))
    const controller = new AbortController()
    cluster.freeze('a')
    const given = db.session().write([['k', '2']], { signal: controller.signal })
    simulation.after(50, () => controller.abort(new Error('given up')))
    await expect(during(() => given)).rejects.toThrow('given up')
  })

  test('opens no more connections than allowed; a caller that waits too long gets an error', async () => {
    const config = { maxConnections: 2, connectTimeoutMs: 100, statementTimeoutMs: 10_000, ladder: [primary()] }
    const { cluster, db, during } = await opened(physical, config)
    await during(() => Promise.all(Array.from({ length: 20 }, () => db.session().read(['k']))))
    // The third connection is the monitor's.
    expect(cluster.server('a').backends.size).toBe(3)
    cluster.delay('a', 'router', 1_000)
    const reads = await during(() => Promise.allSettled(Array.from({ length: 5 }, () => db.session().read(['k']))))
    expect(reads.map(({ status }) => status)).toEqual(['fulfilled', 'fulfilled', 'rejected', 'rejected', 'rejected'])
  })
})

/** Each client writes and reads its own key, with sessions of the router. It carries the token from one session to the next. */
async function story(seed: number) {
  const { cluster, simulation, db, during } = await opened(physical, {}, seed)
  const random = simulation.random('story')
  const counts = { fenced: 0, stale: [] as string[], failed: 0, lost: 0 }
  let busy = 0
  const client = async (name: string) => {
    busy++
    let token: ConsistencyToken | undefined
    /** The last acknowledged value. Cleared when a fault may have lost it. */
    let written: string | undefined
    for (let i = 0; i < 30; i++) {
      const session = db.session(token)
      try {
        if (random.chance(0.4)) {
          await session.write([[name, `${i}`]])
          written = `${i}`
        } else {
          const rows = await session.read([name])
          const { possiblyLost, guarantee, node } = session.lastOutcome!
          simulation.note(`${node} ${JSON.stringify(rows)}`)
          if (possiblyLost) {
            counts.lost++
            written = undefined
          } else if (guarantee === 'read-your-writes') {
            counts.fenced++
            if (written !== undefined && rows[0]?.value !== written) counts.stale.push(`${name} is not ${written} on ${node}`)
          }
        }
      } catch {
        counts.failed++
        written = undefined
      }
      token = session.token()
      await simulation.sleep(random.between(0, 30))
    }
    busy--
  }
  const fault = () => {
    const id = random.pick(cluster.ids)
    const end = (run: () => void) => void simulation.after(random.between(0, 400), run)
    const kind = random.below(6)
    if (kind === 0) cluster.restart(id)
    if (kind === 1) {
      cluster.freeze(id)
      end(() => cluster.thaw(id))
    }
    if (kind === 2) {
      cluster.pauseReplay(id)
      end(() => cluster.resumeReplay(id))
    }
    if (kind === 3) {
      cluster.cut('router', id)
      end(() => cluster.heal('router', id))
    }
    if (kind === 4) cluster.unreliable('router', id, random.between(0, 0.1))
    if (kind === 5 && cluster.server(id).recovering) {
      cluster.promote(id)
      for (const other of cluster.ids) if (other !== id) cluster.rebuild(other, { from: id, ageMs: random.between(0, 50) })
    }
    if (busy > 0) simulation.after(random.between(0, 150), fault)
  }
  const clients = ['ann', 'bob', 'cid', 'dan'].map(client)
  fault()
  await during(() => Promise.all(clients))
  await during(() => db.close())
  return { ...counts, world: `${simulation.digest} ${simulation.events}` }
}

test('whatever happens, a fenced read misses nothing, and the same seed gives the same story', async () => {
  const sums = { fenced: 0, failed: 0, lost: 0 }
  for (let seed = 0; seed < 8; seed++) {
    const first = await story(seed)
    expect(first.stale).toEqual([])
    expect(await story(seed)).toEqual(first)
    sums.fenced += first.fenced
    sums.failed += first.failed
    sums.lost += first.lost
  }
  // Some operations must work, and some must fail.
  expect(sums.fenced).toBeGreaterThan(200)
  expect(sums.failed).toBeGreaterThan(10)
  expect(sums.lost).toBeGreaterThan(0)
})

describe("an author who comes just behind another client's 40 writes", () => {
  async function aheadOfAuthor(isOneSession: boolean, maxConnections: number): Promise<number> {
    const { db, during } = await opened(physical, { maxConnections })
    const of = (address: string) => db.session(undefined, { address })
    await during(() => of('author').write([['k', 'first']]))
    const one = of('flood')
    const ended: string[] = []
    const write = (session: typeof one, key: string) => session.write([[key, 'v']]).then(() => ended.push(key))
    const flood = () => Array.from({ length: 40 }, (_, i) => write(isOneSession ? one : of('flood'), `flood ${i}`))
    await during(() => Promise.all([...flood(), write(of('author'), 'author')]))
    await during(() => db.close())
    return ended.indexOf('author')
  }

  test.each([true, false])('waits for one or two of them: { isOneSession: %s }', async isOneSession => {
    expect([1, 2]).toContain(await aheadOfAuthor(isOneSession, 1))
  })

  test('gets one of the free connections, if they are 40 requests', async () => {
    expect(await aheadOfAuthor(false, 9)).toBeLessThan(9)
  })
})
