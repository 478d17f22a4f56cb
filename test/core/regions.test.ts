import { expect, test } from 'vitest'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { memoryCacheStore } from '../../src/modes/caches/cache-store.ts'
import { fencedCache } from '../../src/modes/caches/fenced-cache.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { simulatedRegions, twoRegions } from '../engines/simulated-regions.ts'

const ANN = { user: 'ann' }

test('a user sees in one region what she has just written in another', async () => {
  const { eu, us, read, write, during } = await twoRegions()
  const session = eu.session(undefined, ANN)
  await write(session, 'k', 'new')
  // The control: the write has not arrived yet.
  expect((await during(() => us.eventual.read(['k'])))[0]!.value).toBe(null)
  // On a new device she has no token.
  for (const token of [session.token(), undefined]) {
    const there = us.session(token, ANN)
    expect(await read(there, 'k')).toBe('new')
    expect(there.lastOutcome).toMatchObject({ possiblyLost: false })
  }
})

test('a request that waits for another region does not make this region write rows', async () => {
  const { eu, us, write, pass, replication, clusters } = await twoRegions()
  const session = eu.session(undefined, ANN)
  replication['eu to us'].isPaused = true
  await pass(1_000)
  await write(session, 'k', 'new')
  const before = clusters.us.versions.length
  await write(us.session(session.token(), ANN), 'k', 'newer')
  // The first row of the history, the write itself, and the row behind it.
  expect(clusters.us.versions.length - before).toBeLessThanOrEqual(3)
})

test.each([true, false])('after a failover, another region may skip commits unless it waits for standbys: %s', async waits => {
  const { clusters, during, pass, replication, stopStandby, failOver } = simulatedRegions(['eu', 'us'], {
    waitsForStandbys: waits,
  })
  const { eu, us } = clusters
  const write = (key: string) =>
    during(() => eu.connect('client', eu.primary!.id).request({ kind: 'write', values: [[key, 'x']] }))
  await write('first')
  stopStandby('eu')
  for (const key of ['a', 'b', 'c', 'd', 'e']) await write(key)
  await pass(1_000)
  expect(us.primary!.data.has('e')).toBe(!waits)
  await failOver('eu')
  await write('after')
  await pass(1_000)
  expect(us.primary!.data.has('after')).toBe(waits)
  expect(replication['eu to us'].skipped).toBe(waits ? 0 : 1)
})

test('a transaction that began without an earlier write says so, although the write arrives before its commit', async () => {
  const { simulation, eu, us, read, write, pass, during, replication } = await twoRegions()
  replication['us to eu'].isPaused = true
  await pass(500)
  const there = us.session(undefined, ANN)
  await write(there, 'a', 'earlier')
  const here = eu.session(there.token(), ANN)
  await during(() =>
    here.transaction(async transaction => {
      expect((await transaction.read(['a']))[0]!.value).toBe(null)
      replication['us to eu'].isPaused = false
      await simulation.sleep(3_000)
      expect((await here.read(['a']))[0]!.value).toBe('earlier')
      await transaction.write([['copy of a', 'nothing']])
    }),
  )
  expect(here.lastWrite).toMatchObject({ lacksEarlier: true })
  // The next write lacks nothing.
  await write(here, 'b', 'x')
  expect(here.lastWrite).not.toHaveProperty('lacksEarlier')
  expect(await read(here, 'a')).toBe('earlier')
})

test.each(['an uncertain token', 'a token that cannot be read'])(
  'a session that merges %s queries the other regions',
  async kind => {
    const { eu, us, read, write, pass } = await twoRegions()
    await pass(3_000)
    const job = us.session()
    job.causal.doubt()
    const token = kind === 'an uncertain token' ? job.token() : 'unreadable'
    const here = eu.session()
    await write(here, 'x', '1')
    await write(us.session(), 'k', 'new')
    expect(await read(here.merge(token), 'k')).toBe('new')
  },
)

test('the fenced cache serves users who have written in another region', async () => {
  const { simulation, eu, us, write, pass, during } = await twoRegions()
  const cache = fencedCache(memoryCacheStore(), { clock: simulation.clock('cache') })
  let loads = 0
  const load = async (session: SimulatedSession) => {
    loads++
    return (await session.read(['k']))[0]!.value
  }
  const get = (token: string) => during(() => cache.get(eu.session(token), 'k', load))
  const [traveller, resident] = [us.session(), eu.session()]
  await write(traveller, 'k', '1')
  await write(resident, 'x', '1')
  await pass(5_000)
  for (const session of [traveller, resident, traveller]) expect(await get(session.token())).toBe('1')
  expect(loads).toBe(1)

  const here = eu.session(traveller.token())
  await write(here, 'k', '2')
  await during(() => cache.invalidate(here, 'k'))
  await pass(5_000)
  for (let i = 0; i < 3; i++) expect(await get(resident.token())).toBe('2')
  expect(loads).toBe(2)
})

test('a read that another region serves stores nothing, so its response does not wait for the store', async () => {
  const { open, read, write, pass, replication } = simulatedRegions(['eu', 'us'])
  const store = memoryTokenStore()
  const [eu, us] = [await open('eu'), await open('us', { store })]
  await write(us.session(undefined, ANN), 'k', 'old')
  await pass(1_000)
  replication['eu to us'].isPaused = true
  const author = eu.session(undefined, ANN)
  await write(author, 'k', 'new')
  const stored = await store.get('ann')

  const traveller = us.session(author.token(), ANN)
  expect(await read(traveller, 'k')).toBe('new')
  expect(traveller.lastOutcome).toMatchObject({ region: 'eu' })
  await pass(1_000)
  expect((await store.get('ann'))?.entries).toEqual(stored?.entries)
})
