/** Rules whose loss does harm only in a race, which no test on real servers can arrange. */
import { expect, test } from 'vitest'
import type { InternalQueries } from '../server/internal-queries.ts'
import { ALONE, type Facts, needsNoPlan, planFor } from './plan.ts'
import type { DriverStep } from './steps.ts'

const NAMES = ['position', 'capture', 'check', 'whichServer']
const internalQueries = Object.fromEntries(
  NAMES.map(name => [name, { text: `<${name}>`, columns: [] }]),
) as unknown as InternalQueries

const READ = { kind: 'read', targets: [], isMulti: false } as const
const WRITE = { kind: 'write', targets: [{ name: 'notes' }], isMulti: false } as unknown as Facts['statement']
const USUAL = { isPooled: false, isIdle: true, standsAlone: false, hasValues: true, isGuarded: false, needs: undefined }

/** One line for each request. */
function requestsFor(fetches: Facts['fetches'], facts: Partial<Facts> = {}): string[] {
  const { requests } = planFor({ ...USUAL, fetches, internalQueries, statement: READ, ...facts })
  return requests.map(steps => steps.map(({ sql }) => sql?.text ?? 'STATEMENT').join('; '))
}

test('a write that is a whole request commits before its position is queried', () => {
  expect(requestsFor('commit', { statement: WRITE, hasValues: false })).toEqual(['STATEMENT', '<capture>'])
})

test("a read's bound is queried after the read", () => {
  expect(requestsFor('bound')).toEqual(['STATEMENT', '<position>'])
})

test('behind a balanced address, one read-only request checks the server before and after the read', () => {
  expect(requestsFor('fence')).toEqual([expect.stringMatching(/transaction_read_only.*; <check>; STATEMENT; <check>$/)])
})

test('behind a pooler, a transaction keeps several reads and their position on one server', () => {
  expect(requestsFor('server', { isPooled: true, standsAlone: true })).toEqual(['BEGIN', 'STATEMENT', '<position>', 'COMMIT'])
})

test('behind a pooler, the position is queried in the request that commits', () => {
  expect(requestsFor('commit', { isPooled: true, statement: WRITE })).toEqual(['BEGIN; STATEMENT; COMMIT; <position>'])
  const commit = { isPooled: true, isIdle: false, statement: { ...READ, kind: 'end' } } as const
  expect(requestsFor('commit', commit)).toEqual(['STATEMENT; <position>'])
})

test("behind a pooler, the position query takes no snapshot in the application's transaction", () => {
  expect(requestsFor('begin', { isPooled: true })).toEqual(['BEGIN; <position>; COMMIT; STATEMENT'])
})

test('behind a pooler, a statement that may not run in a transaction goes alone', () => {
  expect(requestsFor('commit', { isPooled: true, statement: { ...WRITE, targets: [] } })).toEqual(['STATEMENT'])
})

/** Every combination of facts, including those that no caller produces today. */
function allFacts(): Facts[] {
  const kinds = ['read', 'write', 'begin', 'end', 'session', 'unknown'] as const
  const shapes = [READ, WRITE, { ...READ, isMulti: true }]
  const choices: { [Name in keyof Facts]-?: readonly Facts[Name][] } = {
    fetches: ['nothing', 'commit', 'bound', 'server', 'which-server', 'fence', 'begin'],
    statement: kinds.flatMap(kind => shapes.map(shape => ({ ...shape, kind }))),
    internalQueries: [internalQueries],
    isPooled: [false, true],
    short: [undefined],
    preparesCleanUp: [false, true],
    isIdle: [false, true, undefined],
    standsAlone: [false, true],
    hasValues: [false, true],
    isGuarded: [false, true],
    needs: ['reset', 'remote-apply', undefined],
    settings: [undefined, ['SET LOCAL jit = off']],
  }

  let all: object[] = [{}]
  for (const [name, values] of Object.entries(choices))
    all = all.flatMap(facts => values.map(value => ({ ...facts, [name]: value })))
  return all as Facts[]
}

const isStatement = ({ role }: DriverStep) => role === 'statement'

test('for all facts, the statement is sent exactly once', () => {
  const isSentOnce = (facts: Facts) => planFor(facts).requests.flat().filter(isStatement).length === 1
  expect(allFacts().find(facts => !isSentOnce(facts))).toBeUndefined()
})

test('for all facts, a statement that must be a whole request shares it with nothing', () => {
  const shares = (facts: Facts) => planFor(facts).requests.some(steps => steps.some(isStatement) && steps.length > 1)
  const sharing = allFacts().filter(shares)

  expect(sharing).not.toHaveLength(0)
  expect(sharing.find(facts => facts.standsAlone)).toBeUndefined()
})

test('behind a pooler, an open transaction keeps the checked session for a BEGIN that must be a whole request', () => {
  const facts = { ...USUAL, isPooled: true, standsAlone: true, hasValues: false, settings: ['SET LOCAL jit = off'] }
  const { check } = planFor({ ...facts, fetches: 'begin', internalQueries, statement: { ...READ, kind: 'begin' } })
  expect(check?.requests.map(steps => steps.map(({ sql }) => sql?.text))).toEqual([['BEGIN', '<position>']])
})

test('a statement that needs no plan would be planned to go alone', () => {
  const plans = allFacts().filter(needsNoPlan).map(planFor)
  expect(new Set(plans)).toEqual(new Set([ALONE]))
})
