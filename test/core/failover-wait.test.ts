/** The option `failoverWaitMs`, on the virtual clock. The primary is `a`. */
import { getEventListeners, setMaxListeners } from 'node:events'
import { describe, expect, test, vi } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { MAX_FAILOVER_WAITERS } from '../../src/core/execution/failover-wait.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { asWrite } from '../../src/core/write/writes.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const WAIT_MS = 10_000
/** The virtual time of a failed attempt to connect is far below this. */
const AT_ONCE_MS = 100

let databases = 0

async function opened(options: Partial<SimulatedDatabaseConfig> = {}) {
  const world = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const { cluster, simulation, during, pass } = world
  const db = await during(() =>
    simulatedDatabase(cluster, {
      name: `failover wait ${++databases}`,
      from: 'app',
      clock: simulation.clock('app'),
      secret: 'a secret for simulated tokens',
      logger: { warn: () => {} },
      failoverWaitMs: WAIT_MS,
      ...options,
    }),
  )

  async function timed(request: Promise<unknown>): Promise<{ value?: unknown; error?: unknown; ms: number }> {
    const startedAt = simulation.now()
    const ended = await request.then(
      value => ({ value }),
      error => ({ error }),
    )
    return { ...ended, ms: simulation.now() - startedAt }
  }

  async function crash(): Promise<void> {
    cluster.crash('a')
    await pass(10)
  }

  const write = (key = 'k', signal?: AbortSignal) => timed(db.session().write([[key, '1']], { signal }))
  const readLatest = () => timed(db.session(undefined, { guarantee: 'latest' }).read(['k']))
  const waits = () => db.core.stats().failoverWaits
  return { ...world, db, timed, crash, write, readLatest, waits }
}

test.each(['restart', 'promotion'])('writes, transactions and reads wait for a %s', async way => {
  const { db, cluster, during, pass, timed, crash, write, readLatest, waits } = await opened({ idleAfterMs: 100 })
  await crash()

  const requests = [write(), timed(db.session().transaction(each => each.write([['t', '1']]))), readLatest()]
  await pass(5_000)
  expect(waits()?.waiting).toBe(3)
  if (way === 'restart') cluster.restart('a')
  else cluster.promote('b')

  for (const { error } of await during(() => Promise.all(requests))) expect(error).toBeUndefined()
  expect(waits()).toMatchObject({ waiting: 0, byResult: { resumed: 3 } })
  expect(db.core.stats().reads.refused).toEqual({})
})

test('by default nothing waits', async () => {
  const { during, crash, write, waits } = await opened({ failoverWaitMs: undefined })
  await crash()

  expect((await during(write)).error).toBeInstanceOf(Error)
  expect(waits()).toBeUndefined()
})

test('an outage of 30 s leaves no waiter behind, and fails fast after the budget', async () => {
  const { db, cluster, during, pass, crash, write, readLatest, waits } = await opened()
  const { signal } = new AbortController()
  setMaxListeners(1_000, signal)
  await crash()

  const requests = []
  for (let at = 0; at < 30_000; at += 100) {
    requests.push({ at, ended: write(`k${at}`, signal) }, { at, ended: readLatest() })
    await pass(100)
    expect(waits()?.waiting === 0).toBe(at >= WAIT_MS)
  }

  for (const { at, ended } of requests) {
    const { error, ms } = await ended
    expect(error).toBeInstanceOf(Error)
    expect(ms).toBeLessThan(Math.max(0, WAIT_MS - at) + AT_ONCE_MS)
  }
  expect(db.core.executor.isBusy).toBe(false)
  expect(getEventListeners(signal, 'abort')).toEqual([])
  expect(db.core.stats().reads.refused).toEqual({ TIDEMARK_NOT_SERVED: 300 })

  cluster.restart('a')
  await pass(1_000)
  await during(() => write('after'))
  expect([...cluster.finalValues().keys()]).toEqual(['after'])
})

test('the budget grows back while there is a primary', async () => {
  const { cluster, during, pass, crash, write } = await opened()
  await crash()
  await during(write)
  cluster.restart('a')
  await pass(4_000)

  await crash()
  const { ms } = await during(write)
  expect(ms).toBeGreaterThan(3_000)
  expect(ms).toBeLessThan(5_000)
})

test('the number of waiters is limited', async () => {
  const { db, during, pass, crash, write, waits } = await opened()
  await crash()

  await pass(1_000)
  for (let i = 0; i < MAX_FAILOVER_WAITERS; i++) void db.core.executor.failover.wait('write', WAIT_MS, undefined)

  expect((await during(write)).ms).toBeLessThan(AT_ONCE_MS)
  expect(waits()).toMatchObject({ waiting: MAX_FAILOVER_WAITERS, byResult: { refused: 1 } })
})

test('a write whose answer is lost is not sent again', async () => {
  const { cluster, during, pass, crash, write, waits } = await opened()
  await during(() => write('warm'))
  cluster.delay('a', 'app', 200, { oneWay: true })
  const sent = write()
  await pass(50)
  cluster.reset('app')
  await crash()
  await pass(2_000)
  cluster.restart('a')

  expect((await during(() => sent)).error).toBeInstanceOf(Error)
  expect(cluster.finalValues().get('k')).toBe('1')
  expect(waits()).toBeUndefined()
})

test('a read that has waited reports a write that the new primary lacks', async () => {
  const { db, cluster, during, pass, timed, crash, waits } = await opened({ lostWrites: 'error' })
  const session = db.session()
  for (const id of ['b', 'c']) cluster.cut('a', id)
  await during(() => session.write([['k', '1']]))
  await crash()

  const read = timed(session.read(['k']))
  await pass(3_000)
  expect(waits()?.waiting).toBe(1)
  cluster.promote('b')
  expect((await during(() => read)).error).toMatchObject({ code: 'TIDEMARK_LOST_WRITE' })
})

test('a read does not wait if a replica serves it, or if its ladder has no primary', async () => {
  const { db, cluster, during, crash, waits } = await opened()
  const writer = db.session()
  for (const id of ['b', 'c']) cluster.cut('a', id)
  await during(() => writer.write([['k', '1']]))
  await crash()

  await during(() => db.session().read(['k']))
  await expect(during(() => writer.read(['k'], { ladder: [replica()] }))).rejects.toMatchObject({ code: 'TIDEMARK_NOT_SERVED' })
  expect(waits()).toBeUndefined()
})

test('a signal ends the wait, and the write never runs', async () => {
  const { cluster, pass, crash, write, waits } = await opened()
  const caller = new AbortController()
  await crash()
  const waiting = write('k', caller.signal)
  await pass(1_000)

  caller.abort('given up')
  expect(waits()).toMatchObject({ waiting: 0, byResult: { cancelled: 1 } })
  expect((await waiting).error).toBe('given up')

  cluster.restart('a')
  await pass(2_000)
  expect(cluster.finalValues().size).toBe(0)
})

test('close() ends the wait', async () => {
  const { db, during, pass, crash, write, waits } = await opened()
  await crash()
  const waiting = write()
  await pass(1_000)

  await during(() => db.close())
  expect(waits()).toMatchObject({ waiting: 0, byResult: { cancelled: 1 } })
  expect((await waiting).error).toBeInstanceOf(Error)
})

test.each(['stays away', 'has no free connection'])('the connection timeout holds if the primary %s', async fate => {
  const { db, cluster, during, pass, crash, write, readLatest } = await opened({ maxConnections: 1, connectTimeoutMs: 3_000 })
  for (const node of db.core.cluster.nodes) node.waitLimitMs = 3_000
  for (const id of ['b', 'c']) cluster.crash(id)
  await crash()

  db.session()
    .transaction(() => new Promise(() => {}))
    .catch(() => {})
  await pass(100)
  const requests = [write(), readLatest()]
  await pass(1_500)
  if (fate !== 'stays away') cluster.restart('a')

  for (const { error, ms } of await during(() => Promise.all(requests))) {
    expect(error).toBeInstanceOf(Error)
    expect(Math.abs(ms - 3_000)).toBeLessThan(AT_ONCE_MS)
  }
})

describe('after a late poll', () => {
  /** The simulated engine reports a late poll as a lost connection. The real ones have an error of their own. */
  async function withLatePolls(options?: Partial<SimulatedDatabaseConfig>) {
    const world = await opened(options)
    const { db, during, pass, write } = world
    await during(() => write('warm'))
    const primary = db.core.cluster.node('a')
    vi.spyOn(db.core.executor.targetOf(primary), 'probe').mockRejectedValue(new Error('did not answer in time'))
    await pass(1_000)
    expect(primary.health.reachable).toBe(false)
    return world
  }

  test('a healthy primary takes writes', async () => {
    const { during, pass, write, waits } = await withLatePolls()

    for (let i = 0; i < 3; i++) {
      const { error, ms } = await during(write)
      expect([error, ms < AT_ONCE_MS]).toEqual([undefined, true])
      await pass(1_000)
    }
    expect(waits()).toMatchObject({ waiting: 0, byResult: { resumed: 1 } })
  })

  test('a write is not sent to a frozen primary, and runs on its successor', async () => {
    const { cluster, during, pass, write } = await withLatePolls()
    await during(() => write('while it is only slow'))
    cluster.freeze('a')
    await pass(2_500)
    const held = write()
    await pass(2_000)

    cluster.promote('b')

    expect((await during(() => held)).error).toBeUndefined()
  })

  test.each([
    ['writes', session => session.write([['k', '1']])],
    ['transactions', session => session.transaction(each => each.write([['k', '1']]))],
    ['reads', session => session.read(['k'], { ladder: [primary()] })],
  ])("a replica's error is retried for as long as the primary answers %s", async (_, usePrimary) => {
    const { db, during, pass } = await withLatePolls({ failoverWaitMs: undefined })
    const { executor } = db.core
    executor.context.engine.isRetryable = () => true
    const failsOnReplicas = async (lease, { role }) => {
      lease.release()
      if (role === 'replica') throw new Error('damaged page')
      return { result: 'served' }
    }
    const read = () => during(() => executor.read(db.session(), {}, failsOnReplicas))

    await during(() => usePrimary(db.session()))
    expect(await read()).toBe('served')

    await pass(2_500)
    await expect(read()).rejects.toThrow('damaged page')
  })

  test('the query for a frozen primary ends with the last waiter', async () => {
    const { db, cluster, pass, write } = await withLatePolls()
    const caller = new AbortController()
    cluster.freeze('a')
    write('k', caller.signal)
    await pass(500)
    expect(db.core.executor.inFlight.size).toBe(1)

    caller.abort()
    await pass(10)

    expect(db.core.executor.isBusy).toBe(false)
  })
})

describe('a read that crashes its server', () => {
  async function crashesBy(run, options?: Partial<SimulatedDatabaseConfig>) {
    const { db, cluster, simulation, during } = await opened(options)
    const crashed: string[] = []
    const report = async (lease, { id }) => {
      crashed.push(id)
      cluster.crash(id)
      simulation.clock('operator').setTimer(() => cluster.restart(id), 300)
      return lease.connection.request({ kind: 'read', keys: ['k'] }).finally(() => lease.release(true))
    }

    await expect(during(() => run(db, report))).rejects.toThrow('a has gone away')
    return crashed.sort()
  }
  const inSession = (db, report) => db.core.executor.read(db.session(), {}, report)

  test('runs twice on the primary, and once on each replica', async () => {
    expect(await crashesBy(inSession)).toEqual(['a', 'a', 'b', 'c'])
  })

  test('runs twice if it needs the primary', async () => {
    const onPrimary = (db, report) => db.core.executor.write('primary', { read: {} }, asWrite(report))
    expect(await crashesBy(onPrimary)).toEqual(['a', 'a'])
  })

  test('runs once on each server without failoverWaitMs', async () => {
    expect(await crashesBy(inSession, { failoverWaitMs: undefined })).toEqual(['a', 'b', 'c'])
  })
})
