/** A region loses writes, or is removed with them. Their users are in another region by then. */
import { expect, test } from 'vitest'
import { simulatedRegions, twoRegions } from '../engines/simulated-regions.ts'

const ANN = { user: 'ann' }

test('a lost write of another region does not make a session forget a later write of that region', async () => {
  const { eu, us, read, write, pass, replication, stopStandby, failOver } = await twoRegions()
  replication['us to eu'].isPaused = true
  await pass(500)
  stopStandby('us')
  const before = us.session(undefined, ANN)
  await write(before, 'a', 'lost')
  await failOver('us')
  const after = us.session(before.token(), ANN)
  await write(after, 'b', 'kept')

  const reporting = eu.session(after.token(), ANN)
  await read(reporting, 'b')
  expect(reporting.lastOutcome).toMatchObject({ possiblyLost: true })
  expect(reporting.freshness).toBe('possibly-lost')
  replication['us to eu'].isPaused = false
  const next = eu.session(reporting.token(), ANN)
  expect(await read(next, 'b')).toBe('kept')
  expect(next.lastOutcome).toMatchObject({ possiblyLost: false })
})

test('a lost write of one region does not make a session forget a write of a third region', async () => {
  const { open, read, write, pass, replication, stopStandby, failOver } = simulatedRegions(['eu', 'us', 'ap'])
  const [eu, us, ap] = [await open('eu'), await open('us'), await open('ap')]
  await pass(3_000)
  stopStandby('us')
  const inUs = us.session(undefined, ANN)
  await write(inUs, 'a', 'lost')
  await failOver('us')
  replication['ap to eu'].isPaused = true
  await pass(500)
  const inAp = ap.session()
  await write(inAp, 'b', 'kept')

  const reporting = eu.session([inUs.token(), inAp.token()], ANN)
  await read(reporting, 'b')
  expect(reporting.lastOutcome).toMatchObject({ possiblyLost: true })
  replication['ap to eu'].isPaused = false
  const next = eu.session(reporting.token(), ANN)
  expect(await read(next, 'b')).toBe('kept')
  expect(next.lastOutcome).toMatchObject({ possiblyLost: false })
})

test('a session that has waited in vain for another region reports the loss once when that region loses the write', async () => {
  const { eu, us, read, write, pass, replication, stopStandby, failOver } = await twoRegions()
  replication['us to eu'].isPaused = true
  await pass(500)
  stopStandby('us')
  const there = us.session(undefined, ANN)
  await write(there, 'a', 'lost')
  const here = eu.session(there.token(), ANN)
  await write(here, 'x', '1')
  expect(here.lastWrite).toMatchObject({ lacksEarlier: true })
  replication['us to eu'].isPaused = false
  await failOver('us')

  const losses: boolean[] = []
  for (let i = 0; i < 3; i++) {
    await read(here, 'a')
    losses.push(here.lastOutcome!.possiblyLost)
    await pass(5_000)
  }
  expect(losses).toEqual([true, false, false])
})

test('nobody waits for the writes of a region that was removed, and the loss is reported', async () => {
  const { open, read, write, pass, timed, replication } = simulatedRegions(['eu', 'us', 'ap'])
  const ap = await open('ap')
  const eu = await open('eu', { knows: ['us'] })
  await pass(1_000)
  replication['ap to eu'].isPaused = true
  await pass(500)
  const there = ap.session(undefined, ANN)
  await write(there, 'a', 'removed')
  const here = eu.session(there.token(), ANN)
  expect(await timed(() => here.read(['a']))).toBeLessThan(500)
  expect(here.lastOutcome).toMatchObject({ possiblyLost: true })
  await read(here, 'a')
  expect(here.lastOutcome).toMatchObject({ possiblyLost: false, guarantee: 'read-your-writes' })
})
