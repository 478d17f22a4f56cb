import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { OPT_IN, readNeeds } from './request-needs.ts'

const BOTH = [false, true]
const FACTS = {
  mayWrite: BOTH,
  hasCredentials: BOTH,
  isOver: BOTH,
  guarantee: ['read-your-writes', 'monotonic-reads', 'latest', 'commit-wait'],
  chosen: [undefined, 'in-request', 'after-request'],
  hasUser: BOTH,
  hasToken: BOTH,
  isStored: BOTH,
  hasWritten: BOTH,
  hasLateWrites: BOTH,
  read: ['plain', 'hint', 'ladder', 'latest'],
}
const READS = { plain: {}, hint: { on: 'replica' }, ladder: { ladder: [] }, latest: { guarantee: 'latest' } }
const ALL = Object.entries(FACTS).reduce(
  (all, [name, values]) => all.flatMap(facts => values.map(value => ({ ...facts, [name]: value }))),
  [{}],
)

const OVER = { isOver: true, chosen: [undefined, 'in-request'] }
const POST = { mayWrite: true, chosen: undefined }
const COMMIT_WAIT = { guarantee: 'commit-wait' }
const OWN = "the session's"

/** "What a request sees" in docs/sessions.md, with its exceptions. The first row that fits counts. */
const TABLE = [
  // facts, guarantee, reason, primary, falls back, may leave the region
  [{ ...COMMIT_WAIT, ...OVER }, 'latest', 'outlives-request', 'last-rung', false, false],
  [{ ...COMMIT_WAIT, ...POST }, 'latest', 'may-write', 'last-rung', false, false],
  [{ guarantee: ['latest', 'commit-wait'] }, OWN, undefined, 'by-ladder', false, false],
  [OVER, 'latest', 'outlives-request', 'last-rung', false, true],
  [{ ...POST, read: 'plain' }, 'latest', 'may-write', 'only', false, true],
  [POST, 'latest', 'may-write', 'last-rung', false, true],
  [{ hasLateWrites: true }, 'latest', 'late-writes', 'last-rung', false, false],
  [{ isStored: true }, OWN, undefined, 'by-ladder', false, true],
  [{ hasToken: true }, OWN, undefined, 'by-ladder', false, true],
  [{ hasUser: true }, OWN, 'no-token', 'by-ladder', false, true],
  [{ hasCredentials: true, mayWrite: false, hasWritten: false }, OWN, 'no-token', 'last-rung', true, true],
  [{ hasCredentials: true }, OWN, 'no-token', 'last-rung', false, true],
  [{}, OWN, undefined, 'by-ladder', false, true],
]

const rowOf = facts => TABLE.find(([when]) => Object.entries(when).every(([name, fits]) => [fits].flat().includes(facts[name])))

function expected(facts) {
  const [, guarantee, reason, primary, fallsBack, mayLeaveRegion] = rowOf(facts)
  const isPrecautionOfCommitWait = facts.guarantee === 'commit-wait' && reason !== undefined
  if (isPrecautionOfCommitWait && facts.read !== 'latest')
    return { guarantee, reason, primary, fallsBack, mayLeaveRegion, replacesCommitWait: true }
  // The read asks for `latest` in so many words, so it gets no help beyond the ladder.
  if (facts.read === 'latest')
    return {
      guarantee: 'latest',
      reason: isPrecautionOfCommitWait ? undefined : reason,
      primary: primary === 'only' ? primary : 'by-ladder',
      fallsBack: false,
      mayLeaveRegion: false,
    }
  if (facts.hasLateWrites) return { guarantee: 'latest', reason, primary, fallsBack, mayLeaveRegion: false }
  return { guarantee: guarantee === OWN ? facts.guarantee : guarantee, reason, primary, fallsBack, mayLeaveRegion }
}

test('each combination of facts gets the needs of its row', () => {
  for (const facts of ALL) expect(readNeeds(facts, facts, READS[facts.read]), JSON.stringify(facts)).toEqual(expected(facts))
  expect(new Set(ALL.map(rowOf)).size).toBe(TABLE.length)
})

test('a read that opts in has the needs of the same read in a GET', () => {
  for (const facts of ALL.filter(({ read }) => read !== 'latest')) {
    const needs = readNeeds(facts, facts, { ...READS[facts.read], ...OPT_IN })
    expect(needs, JSON.stringify(facts)).toEqual(expected({ ...facts, mayWrite: false }))
  }
})

test("an opt-in leaves a login store's reads on the primary", () => {
  expect(readNeeds(ALL[0], { ...ALL[0], writesBack: true }, OPT_IN).primary).toBe('only')
})

test("a session without a request has only the application's guarantee", () => {
  for (const facts of ALL.filter(({ read, hasLateWrites }) => read === 'plain' && !hasLateWrites))
    expect(readNeeds(undefined, facts)).toMatchObject({ guarantee: facts.guarantee, reason: undefined, primary: 'by-ladder' })
})

test("the manual's table has the same reasons in the same order", () => {
  const manual = readFileSync(new URL('../../../../docs/sessions.md', import.meta.url), 'utf8')
  const section = manual.split('\n## ').find(each => each.startsWith('What a request sees'))
  const reasons = [...section.matchAll(/\| `([a-z-]+)` \|$/gm)].map(([, reason]) => reason)
  expect(new Set(reasons).size).toBe(5)
  expect([...new Set(reasons)]).toEqual([...new Set(TABLE.slice(3).map(([, , reason = 'behind']) => reason))])
})
