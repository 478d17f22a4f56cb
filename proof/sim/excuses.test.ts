/** Each excuse with its controls. The real checker finds the violations. */
import { describe, expect, test } from 'vitest'
import { checkHistory } from '../../src/testing/history/check-history.ts'
import type { Server } from '../simulated/server.ts'
import { grantOf, isExcused } from './excuses.ts'
import type { Assumption } from './fault-model.ts'
import { checkOperations, Violations } from './own-rules.ts'
import { type Noted, recordOf } from './recorder.ts'
import { Tally } from './seed-report.ts'
import { SilentLosses } from './silent-losses.ts'
import { Truth } from './truth.ts'

/** One key: `second` and `lost` have both replaced `first`. The primary `behind` has only `first`. */
const TRUTH = new Truth(
  Object.entries({ first: null, second: 'first', lost: 'first' }).map(([value, prev]) => ({
    type: 'version',
    key: 'k',
    value,
    prev,
  })),
  [{ type: 'final', key: 'k', value: 'second' }],
  new Map([['k second', 22]]),
  Object.entries({ behind: 'first', right: 'second' }).map(([incarnation, value]) => ({
    incarnation,
    endedAt: 99,
    values: new Map([['k', value]]),
  })),
)
const ADA = { session: 'ada', user: 'ada', device: 'laptop', status: 'ok', asked: 'read-your-writes' } as const
const BOB = { session: 'bob', user: 'bob', device: 'desktop' }
const op = (id: number, more: Partial<Noted>): Noted => ({ ...ADA, id, start: 10 * id, end: 10 * id + 5, ...more })
const FIRST = op(1, { writes: [['k', 'first', null]] })
const SECOND = op(2, { writes: [['k', 'second', 'first']] })
const LOST = op(3, { writes: [['k', 'lost', 'first']] })
const REPORTED = op(4, { status: 'failed', reportsLoss: true })
const read = (shown: string | null, more: Partial<Noted> = {}) => op(5, { reads: [['k', shown]], primaries: ['behind'], ...more })

/** The broken rules, or else the excuses that were used. */
async function checkRules(operations: readonly Noted[], broken: readonly Assumption[] = [], losses = new SilentLosses()) {
  const [tally, own] = [new Tally(), new Violations()]
  const facts = { operations, truth: TRUTH, excuse: grantOf(tally, () => broken) }
  checkOperations(facts, false, own)
  const { violations } = await checkHistory([...operations.map(each => recordOf(each, true)), ...TRUTH.versions, ...TRUTH.finals])
  const rules = [...own.all, ...violations.filter(each => !isExcused(each, facts, losses))].map(({ rule }) => rule)
  return rules.join() || Object.keys(tally.coverage).join()
}

test('a write that the token store lacks may be missed only if it has no mark either, and only by another device', async () => {
  const unstored = { ...SECOND, unstored: true }
  const unmarked = { ...unstored, unmarked: true }
  const onPhone = read('first', { device: 'phone' })

  expect(await checkRules([FIRST, unmarked, onPhone])).toBe('excuse store-and-primary-lost')
  expect(await checkRules([FIRST, unstored, onPhone])).toBe('read-your-writes')
  expect(await checkRules([FIRST, unmarked, read('first')])).toBe('read-your-writes')
})

test("a read without the store's floor may miss only an unstored write of another device", async () => {
  const unstored = { ...SECOND, unstored: true }
  const onPhone = read('first', { device: 'phone', lacksFloor: true })

  expect(await checkRules([FIRST, unstored, onPhone])).toBe('excuse floor-dropped')
  expect(await checkRules([FIRST, SECOND, onPhone])).toBe('read-your-writes')
  expect(await checkRules([FIRST, unstored, read('first', { lacksFloor: true })])).toBe('read-your-writes')
})

describe('the rule for rival timelines', () => {
  const latest = { ...BOB, asked: 'latest' } as const
  const newDevice = { session: 'phone', device: 'phone', tokenless: true }
  const unaided = { device: 'phone', unaided: true }

  test.each([
    ['latest', latest],
    ['known-user-without-token', newDevice],
    ['read-your-writes', unaided],
    ['read-your-writes', { path: 'transaction' }],
  ])(
    '%s: a reader that cannot get a loss report (%j) misses only what the primary lacked, and only outside the model',
    async (rule, more) => {
      expect(await checkRules([FIRST, SECOND, read('first', more)], ['one-timeline'])).toBe('excuse rival-timeline')
      expect(await checkRules([FIRST, SECOND, read('first', more)], ['durability'])).toBe(rule)
      expect(await checkRules([FIRST, SECOND, read(null, more)], ['one-timeline'])).toBe(rule)
      expect(await checkRules([FIRST, SECOND, read('first', { ...more, primaries: ['right'] })], ['one-timeline'])).toBe(rule)
    },
  )

  test("a token's holder must get the loss report after the write and before the read", async () => {
    const verdictOn = (...reports: Noted[]) => checkRules([FIRST, SECOND, ...reports, read('first')], ['one-timeline'])
    expect(await verdictOn(REPORTED)).toBe('excuse rival-timeline')
    expect(await verdictOn()).toBe('read-your-writes')
    for (const wrong of [BOB, { start: 0, end: 1 }, { start: 60, end: 61 }])
      expect(await verdictOn({ ...REPORTED, ...wrong })).toBe('read-your-writes')
    expect(await checkRules([FIRST, SECOND, REPORTED, read('first')])).toBe('read-your-writes')
  })

  test('a write builds on what its primary had', async () => {
    const on = (primary: string) => checkRules([FIRST, SECOND, { ...LOST, primaries: [primary] }], ['one-timeline'])
    expect([await on('behind'), await on('right')]).toEqual(['excuse rival-timeline', 'monotonic-writes'])
  })
})

test('an in-doubt commit is owed if it was visible before its error, and the primary had it', async () => {
  const doubted: Noted = { ...SECOND, status: 'unknown', doubted: true, doubtedAt: 23 }
  expect(await checkRules([FIRST, doubted, read('first')])).toBe('doubt-settled')
  expect(await checkRules([FIRST, { ...doubted, doubtedAt: 21 }, read('first')])).toBe('excuse commit-under-way')
  expect(await checkRules([FIRST, doubted, read('first')], ['one-timeline'])).toBe('excuse rival-timeline')
  expect(await checkRules([FIRST, doubted, read('first', { primaries: ['right'] })], ['one-timeline'])).toBe('doubt-settled')
})

test('before the report, only a transaction or a device without the position may miss a lost write', async () => {
  const verdictOn = (more: Partial<Noted>) => checkRules([FIRST, LOST, read('first', more), { ...REPORTED, start: 60, end: 61 }])
  expect(await verdictOn({ path: 'transaction' })).toBe('excuse lost-in-transaction')
  expect(await verdictOn({ device: 'phone', unaided: true })).toBe('excuse lost-before-device-knew')
  for (const more of [{ device: 'phone' }, { unaided: true }]) expect(await verdictOn(more)).toBe('read-your-writes')
})

test("the session cache may show a value from its own session's lost response", async () => {
  const unheard = op(2, { status: 'failed', unheard: [['k', 'first']] })
  const verdictOn = (more: Partial<Noted>) =>
    checkRules([{ ...FIRST, ...BOB }, { ...unheard, ...more }, read('first', { fromOwnCache: true })])
  expect(await verdictOn({})).toBe('excuse cached-from-lost-response')
  for (const more of [BOB, { unheard: [] }, { start: 60, end: 61 }]) expect(await verdictOn(more)).toBe('own-cache-isolated')
})

test('of two concurrent writes of a user, only the session cache may show the earlier one', async () => {
  const verdictOn = (more: Partial<Noted>, path = 'sessionCache') =>
    checkRules([{ ...FIRST, end: 21, ...more }, SECOND, read('first', { path })])
  expect(await verdictOn({})).toBe('excuse cached-at-same-position')
  for (const rule of [verdictOn({}, 'replica'), verdictOn({ end: 15 }), verdictOn(BOB)])
    expect(await rule).toBe('read-your-writes')
})

test('after a crash, only the session cache may miss a write, and only one at an LSN that was used before', async () => {
  const at = (end: number, path = 'sessionCache') => {
    const losses = new SilentLosses()
    const server = (wal: object) =>
      ({ id: 'p', wal: { timeline: 1, records: [], countUpTo: () => 0, ...wal } }) as unknown as Server
    losses.crashes(server({ insertPosition: 2 }))
    losses.comesBack(server({ end: 1 }))
    losses.fill(server({ records: [{ timeline: 1, end, versions: [{ key: 'k', value: 'second' }] }], insertPosition: 3 }))
    return checkRules([FIRST, SECOND, read('first', { path })], ['durability'], losses)
  }
  expect(await at(2)).toBe('excuse cached-under-lost-lsn')
  for (const rule of [at(1), at(3), at(2, 'replica')]) expect(await rule).toBe('read-your-writes')
})

test("a read may miss a write where a replica has laid another primary's commit over it", async () => {
  const mix = { key: 'k', held: 'second', arriving: 'lost' }
  const shows = (shown: string, more: Partial<Noted> = {}) =>
    checkRules([FIRST, SECOND, { ...LOST, ...BOB }, read(shown, { mixes: [mix], ...more })])
  expect(await shows('lost')).toBe('excuse mixed-rows')
  for (const rule of [shows('first'), shows('lost', { mixes: [{ ...mix, held: 'first' }] }), shows('lost', { path: 'primary' })])
    expect(await rule).toBe('read-your-writes')
})
