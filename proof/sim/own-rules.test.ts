import { expect, test } from 'vitest'
import { checkHistory } from '../../src/testing/history/check-history.js'
import { isOfOneMoment, isUnheard } from './exclusions.js'
import { judgeDiverged, judgeOwnCaches, Violations } from './own-rules.js'
import { type Noted, recordOf } from './recorder.js'
import { SimWorld } from './sim-world.js'
import { Truth } from './truth.js'

const BASE = { session: 'ada', user: 'ada', device: 'ada-1', asked: 'read-your-writes' } as const
/** Another user writes a value. She reads it, but the response is lost. Later her cache serves the value. */
const WRITTEN: Noted = {
  ...BASE,
  id: 1,
  session: 'bob',
  user: 'bob',
  start: 0,
  end: 1,
  status: 'ok',
  writes: [['k', 'k.1', null]],
}
const UNHEARD: Noted = { ...BASE, id: 2, start: 2, status: 'failed', unheard: [['k', 'k.1']] }
const CACHED: Noted = { ...BASE, id: 3, start: 4, end: 5, status: 'ok', reads: [['k', 'k.1']], fromOwnCache: true }

function rulesBroken(operations: readonly Noted[]): readonly string[] {
  const violations = new Violations()
  judgeOwnCaches(operations, violations)
  return violations.all.map(({ rule }) => rule)
}

test('an own cache may show a value from a lost response', () => {
  expect(rulesBroken([WRITTEN, UNHEARD, CACHED])).toEqual([])
})

test('an own cache must not show a value that only other users have written or read', () => {
  expect(rulesBroken([WRITTEN, CACHED])).toEqual(['own-cache-of-its-author'])
  expect(rulesBroken([WRITTEN, { ...UNHEARD, user: 'bob' }, CACHED])).toEqual(['own-cache-of-its-author'])
  expect(rulesBroken([WRITTEN, { ...UNHEARD, start: 6 }, CACHED])).toEqual(['own-cache-of-its-author'])
})

test('the history lacks lost responses, so the checker’s own-cache rule is ignored for them, but not otherwise', async () => {
  const isExcused = async (operations: readonly Noted[]) => {
    const { violations } = await checkHistory([
      ...operations.map(noted => recordOf(noted, true)),
      { type: 'version', key: 'k', value: 'k.1', prev: null },
      { type: 'final', key: 'k', value: 'k.1' },
    ])
    expect(violations.map(({ rule }) => rule)).toEqual(['own-cache-isolated'])
    return isUnheard(violations[0]!, operations)
  }
  expect(await isExcused([WRITTEN, UNHEARD, CACHED])).toBe(true)
  expect(await isExcused([WRITTEN, CACHED])).toBe(false)
  expect(await isExcused([WRITTEN, { ...UNHEARD, session: 'bob', user: 'bob' }, CACHED])).toBe(false)
  expect(await isExcused([WRITTEN, { ...UNHEARD, start: 6 }, CACHED])).toBe(false)
})

test('if two requests of a user write one key at the same time, the session cache may show either value, and no other path may', async () => {
  const other: Noted = {
    ...BASE,
    id: 1,
    session: 'ada 2',
    device: 'ada-2',
    start: 0,
    end: 3,
    status: 'ok',
    writes: [['k', 'k.1', null]],
  }
  const own: Noted = { ...BASE, id: 2, start: 2, end: 4, status: 'ok', writes: [['k', 'k.2', 'k.1']] }
  const read: Noted = {
    ...BASE,
    id: 3,
    start: 5,
    end: 6,
    status: 'ok',
    reads: [['k', 'k.1']],
    path: 'sessionCache',
    achieved: 'read-your-writes',
  }
  const isExcused = async (...operations: Noted[]) => {
    const { violations } = await checkHistory([
      ...operations.map(noted => recordOf(noted, false)),
      { type: 'version', key: 'k', value: 'k.1', prev: null },
      { type: 'version', key: 'k', value: 'k.2', prev: 'k.1' },
      { type: 'final', key: 'k', value: 'k.2' },
    ])
    expect(violations.map(({ rule }) => rule)).toEqual(['read-your-writes'])
    return isOfOneMoment(violations[0]!, operations)
  }
  expect(await isExcused(other, own, read)).toBe(true)
  expect(await isExcused(other, own, { ...read, path: 'replica' })).toBe(false)
  expect(await isExcused({ ...other, end: 1 }, own, read)).toBe(false)
  expect(await isExcused({ ...other, user: 'bob' }, own, read)).toBe(false)
  expect(await isExcused({ ...other, device: own.device }, own, read)).toBe(true)
})

test('`newest-primary` excuses a write only if a primary with the newest timeline’s number has it', () => {
  const lacks = (timeline: number, recovering: boolean) => {
    const wal = { timeline, records: [{ versions: [{ value: 'k.1' }] }] }
    const cluster = { ids: ['a'], server: () => ({ system: '7', epochOf: (epoch: number) => epoch, wal, recovering }) }
    return SimWorld.prototype.watchLacks.call({ cluster } as never, '7/2')([['k', 'k.1']])
  }
  expect([lacks(2, false), lacks(1, false), lacks(3, false), lacks(2, true)]).toEqual([false, true, true, true])
})

test('a lost write may be shown to a session that wrote before the loss, and not to one that wrote after it', () => {
  const truth = new Truth(
    [
      { type: 'version', key: 'a', value: 'lost', prev: null },
      { type: 'version', key: 'b', value: 'kept', prev: null },
    ],
    [{ type: 'final', key: 'b', value: 'kept' }],
    new Map([
      ['a lost', 1],
      ['b kept', 5],
    ]),
  )
  const values = new Map([['a', 'lost']])
  const operations: Noted[] = [
    { ...BASE, id: 1, start: 2, end: 6, status: 'ok', writes: [['b', 'kept', null]] },
    { ...BASE, id: 2, start: 7, end: 8, status: 'ok', reads: [['a', 'lost']], served: values },
  ]
  const broken = (...ends: number[]) => {
    const violations = new Violations()
    const ended = ends.map(at => ({ id: 'db-1', at, values }))
    judgeDiverged(operations, truth, ended, violations)
    return violations.all.map(({ rule }) => rule)
  }
  expect(broken(3)).toEqual(['lost-stays-lost'])
  expect(broken(9)).toEqual([])
  // The first failover has kept the write.
  expect(broken(3, 9)).toEqual([])
})
