/** A region cannot be reached, or its writes do not arrive. */
import { expect, test } from 'vitest'
import { simulatedRegions, twoRegions } from '../engines/simulated-regions.ts'

const ANN = { user: 'ann' }
const NOT_ARRIVED = { code: 'TIDEMARK_NOT_ARRIVED' }

test('after another region was down for a minute, the process queries it again', async () => {
  const { eu, us, read, write, pass, cutOff, heal } = await twoRegions()
  await read(eu.session(undefined, ANN), 'k')
  cutOff('us', 'eu')
  await pass(60_000)
  const meanwhile = eu.session(undefined, ANN)
  await read(meanwhile, 'k')
  expect(meanwhile.lastOutcome).toMatchObject({ guarantee: 'eventual', fallback: 'other-region' })
  heal('us', 'eu')
  await pass(1_000)
  await write(us.session(undefined, ANN), 'k', 'new')
  const after = eu.session(undefined, ANN)
  expect(await read(after, 'k')).toBe('new')
  expect(after.lastOutcome).toMatchObject({ guarantee: 'read-your-writes' })
})

test('a region that was down when it was last polled serves the first read of a write that does not arrive', async () => {
  const { eu, us, read, write, pass, cutOff, heal, replication } = await twoRegions()
  cutOff('us', 'eu')
  replication['us to eu'].isPaused = true
  await pass(60_000)
  heal('us', 'eu')
  const home = us.session()
  await write(home, 'k', 'new')
  expect(await read(eu.session(home.token()), 'k')).toBe('new')
})

test('a region that was never reached delays only the first request', async () => {
  const { open, write, pass, timed, cutOff } = simulatedRegions(['eu', 'us', 'ap'])
  cutOff('ap', 'eu')
  const [eu, us] = [await open('eu'), await open('us')]
  await pass(5_000)
  const travel = async () => {
    await pass(1_000)
    const there = us.session()
    await write(there, 'a', 'x')
    return timed(() => eu.session(there.token()).write([['b', 'x']]))
  }
  await travel()
  for (let i = 0; i < 3; i++) expect(await travel()).toBeLessThan(200)
})

test('forks of a session do not query the other regions again', async () => {
  const { eu, pass, timed } = await twoRegions()
  await pass(5_000)
  const session = eu.session(undefined, ANN)
  expect(await timed(() => session.read(['k']))).toBeGreaterThan(50)
  for (let i = 0; i < 2; i++) expect(await timed(() => session.fork().read(['k']))).toBeLessThan(20)
})

test('a session queries the other regions if it merges a token for which one could not be queried', async () => {
  const { open, read, write, pass, cutOff, heal } = simulatedRegions(['eu', 'us', 'ap'])
  const [eu, ap] = [await open('eu'), await open('ap')]
  cutOff('ap', 'eu')
  await pass(5_000)
  const job = eu.session(undefined, ANN)
  await write(job, 'x', '1')
  heal('ap', 'eu')
  await pass(5_000)
  await write(ap.session(undefined, ANN), 'k', 'new')
  const web = eu.session()
  await write(web, 'y', '1')
  expect(await read(web.merge(job.token()), 'k')).toBe('new')
})

test("with lostWrites: 'error', a user who has written only here may write while another region's writes do not arrive", async () => {
  const { open, write, pass, replication } = simulatedRegions(['eu', 'us'])
  await open('us')
  const eu = await open('eu', { lostWrites: 'error' })
  await pass(3_000)
  replication['us to eu'].isPaused = true
  await pass(1_000)
  let session = eu.session(undefined, ANN)
  for (const value of ['1', '2', '3']) {
    await write(session, 'k', value)
    session = eu.session(session.token(), ANN)
  }
})

test("with lostWrites: 'error', a user is refused whose write has not arrived, also while a third region is down", async () => {
  const { open, write, pass, replication, cutOff } = simulatedRegions(['eu', 'us', 'ap'])
  const us = await open('us')
  const eu = await open('eu', { lostWrites: 'error' })
  await pass(3_000)
  cutOff('ap', 'eu', 'us')
  await pass(5_000)
  replication['us to eu'].isPaused = true
  await pass(1_000)
  const there = us.session(undefined, ANN)
  await write(there, 'k', '1')
  await expect(write(eu.session(there.token(), ANN), 'k', '2')).rejects.toMatchObject(NOT_ARRIVED)
})
