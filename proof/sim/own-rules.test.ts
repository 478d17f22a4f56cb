import { expect, test } from 'vitest'
import { checkDiverged, checkOwnCaches, Violations } from './own-rules.ts'
import type { Noted } from './recorder.ts'
import { SimWorld } from './sim-world.ts'
import { Truth } from './truth.ts'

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
  checkOwnCaches(operations, violations)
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

test('`newest-primary` excuses a write only if a primary with the newest timeline’s number has it', () => {
  const lacks = (timeline: number, recovering: boolean) => {
    const wal = { timeline, records: [{ versions: [{ value: 'k.1' }] }] }
    const cluster = {
      ids: ['a'],
      server: () => ({ system: '7', timelineIdOf: (timelineId: number) => timelineId, wal, recovering }),
    }
    return SimWorld.prototype.watchLacks.call({ cluster } as never, '7/2')([['k', 'k.1']])
  }
  expect([lacks(2, false), lacks(1, false), lacks(3, false), lacks(2, true)]).toEqual([false, true, true, true])
})

test('a lost write may be shown to a session that wrote before the loss, and not to one that wrote after it', () => {
  const values = new Map([['a', 'lost']])
  const truthOf = (ends: readonly number[]) =>
    new Truth(
      [
        { type: 'version', key: 'a', value: 'lost', prev: null },
        { type: 'version', key: 'b', value: 'kept', prev: null },
      ],
      [{ type: 'final', key: 'b', value: 'kept' }],
      new Map([
        ['a lost', 1],
        ['b kept', 5],
      ]),
      ends.map(endedAt => ({ incarnation: 'db-1', endedAt, values })),
    )
  const operations: Noted[] = [
    { ...BASE, id: 1, start: 2, end: 6, status: 'ok', writes: [['b', 'kept', null]] },
    { ...BASE, id: 2, start: 7, end: 8, status: 'ok', reads: [['a', 'lost']], served: values },
  ]
  const broken = (...ends: number[]) => {
    const violations = new Violations()
    checkDiverged({ operations, truth: truthOf(ends), excuse: () => false }, violations)
    return violations.all.map(({ rule }) => rule)
  }
  expect(broken(3)).toEqual(['lost-stays-lost'])
  expect(broken(9)).toEqual([])
  // The first failover has kept the write.
  expect(broken(3, 9)).toEqual([])
})
