/** Both regions answer, but the replication between them has stopped. */
import { expect, test } from 'vitest'
import type { SessionOptions } from '../../src/modes/sessions/session/session.ts'
import { twoRegions } from '../engines/simulated-regions.ts'

const ANN = { user: 'ann' }
const UNPROVEN = { guarantee: 'eventual', fallback: 'other-region' }

async function stoppedRegions() {
  const world = await twoRegions()
  const { eu, us, read, write, pass, replication } = world
  const setPaused = (isPaused: boolean) => {
    for (const subscription of Object.values(replication)) subscription.isPaused = isPaused
  }

  await pass(3_000)
  setPaused(true)
  await pass(1_000)
  for (const db of [eu, us]) await write(db.session(), 'of others', 'x')

  const postInEurope = async (options: SessionOptions = {}) => {
    const author = eu.session(undefined, options)
    await read(author, 'photo')
    await write(author, 'photo', 'new')
    return author.token()
  }
  /** Like expired cookies, an unreadable token may stand for a write in any region. */
  const afterPause = (token: string, options: SessionOptions = {}) => us.session(token, options).merge('unreadable')
  return { ...world, setPaused, postInEurope, afterPause }
}

test.each(['read-your-writes', 'monotonic-reads'] as const)(
  'with %s, the region that has the known writes of an uncertain session serves, without the guarantee',
  async guarantee => {
    const { us, read, postInEurope, afterPause } = await stoppedRegions()
    let session = afterPause(await postInEurope(), { guarantee })

    for (let page = 0; page < 3; page++) {
      for (let reads = 0; reads < 2; reads++) {
        expect(await read(session, 'photo')).toBe('new')
        expect(session.lastOutcome).toMatchObject(UNPROVEN)
        expect(session.freshness).toBe('stale')
      }
      session = us.session(session.token(), { guarantee })
    }
  },
)

test('a transaction in this region does not cost an uncertain traveller her later reads', async () => {
  const { us, read, during, postInEurope, afterPause } = await stoppedRegions()
  const session = afterPause(await postInEurope())
  await during(() => session.transaction(transaction => transaction.read(['photo']), { readOnly: true }))

  expect(await read(us.session(session.token()), 'photo')).toBe('new')
})

test('a traveller who signed in after the stop sees her write', async () => {
  const { us, read, postInEurope } = await stoppedRegions()
  const session = us.session(await postInEurope(ANN), ANN)

  expect(await read(session, 'photo')).toBe('new')
  expect(session.lastOutcome).toMatchObject(UNPROVEN)
})

test('a region that lacks a known write does not serve', async () => {
  const { us, read, write, postInEurope, afterPause } = await stoppedRegions()
  const session = us.session(await postInEurope())
  await write(session, 'comment', 'from America')

  expect(await read(afterPause(session.token()), 'comment')).toBe('from America')
})

test('another region does not claim the guarantee for an in-doubt commit in this one', async () => {
  const { us, read, postInEurope } = await stoppedRegions()
  const session = us.session(await postInEurope())
  session.causal.doubt()

  await read(session, 'photo')
  expect(session.lastOutcome).toMatchObject(UNPROVEN)
})

test('each request of a new login waits in vain only once', async () => {
  const { us, timed } = await stoppedRegions()
  let token: string | undefined

  for (let page = 0; page < 3; page++) {
    const session = us.session(token, ANN)
    const waits: number[] = []
    for (const reader of [() => session, () => session, () => session.fork()]) waits.push(await timed(() => reader().read(['k'])))
    waits.push(await timed(() => session.write([['k', 'x']])))

    expect(waits.map(ms => ms > 900)).toEqual([true, false, false, false])
    expect(waits[1]).toBeLessThan(50)
    expect(session.lastOutcome).toMatchObject(UNPROVEN)
    expect(session.lastWrite).toMatchObject({ lacksEarlier: true })
    token = session.token()
  }
})

test('a session that has waited in vain waits again after replication has resumed', async () => {
  const { us, write, pass, setPaused, postInEurope } = await stoppedRegions()
  const session = us.session(await postInEurope())
  await write(session, 'k', '1')
  setPaused(false)
  await pass(3_000)

  await write(session.merge(await postInEurope()), 'k', '2')
  expect(session.lastWrite).not.toHaveProperty('lacksEarlier')
})

test('a read that another region serves is counted once', async () => {
  const { open, read, pass, postInEurope } = await stoppedRegions()
  const us = await open('us', { name: 'counted' })
  const tokens = [await postInEurope(), await postInEurope(ANN)]

  await read(us.session(tokens[0]), 'photo')
  await read(us.session(tokens[1], ANN), 'photo')
  await pass(10_000)
  expect(us.core.stats().reads.byGuarantee).toEqual({ 'read-your-writes': 1, eventual: 1 })
  expect(us.core.stats().reads.byRemoteRegion).toEqual({ eu: 2 })
})

test.each([false, true])("a read's wait for another region is counted, in a request that may write: %s", async mayWrite => {
  const { us, read } = await stoppedRegions()
  const session = us.session(undefined, { ...ANN, request: { mayWrite, hasCredentials: false, isOver: false } })

  await read(session, 'k')
  expect(session.lastOutcome!.waitedMs).toBeGreaterThanOrEqual(5_000)
  expect(us.core.stats().waits['timed-out']).toBe(1)
})
