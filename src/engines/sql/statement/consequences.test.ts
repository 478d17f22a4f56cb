/** The letters are those of `consequences.ts`. A small `w`: the policy applies only in a transaction. `?`: a precaution. */
import { expect, test } from 'vitest'
import { consequencesOf, SINGLE } from './consequences.ts'

function lettersOf(facts, sent): string {
  const { recordsPosition, isHeld, getsPolicy, countsWrite, mayRetry, isPrecaution } = consequencesOf(facts, sent)
  const policy = getsPolicy === 'in-transaction' ? 'w' : 'W'
  const letters = [recordsPosition && 'P', isHeld && 'H', getsPolicy && policy, countsWrite && 'C', mayRetry && 'R']
  return letters.map(letter => letter || '.').join('') + (isPrecaution ? '?' : '')
}

const factsOf = (kind, ofText = {}, ofCatalog = {}) => ({
  statement: { kind, dataAccess: 'may-write', functions: [], ...ofText },
  ...ofCatalog,
})

const CALLS = { functions: ['f'] }
const STATEMENTS = {
  'read for a replica': factsOf('read', {}, { standby: true, isProvenRead: true }),
  'read for the primary': factsOf('read', CALLS, { isProvenRead: true }),
  'read after a migration': factsOf('read', {}, { isProvenRead: true, isPending: true, wasPlain: true }),
  'read without code': factsOf('read'),
  'read with a function': factsOf('read', CALLS),
  'read of a view with code': factsOf('read', {}, { reachesCode: true }),
  'read of unknown names': factsOf('read', {}, { isPending: true }),
  'skimmed read': factsOf('read', { isSkimmed: true }),
  setting: factsOf('session', { dataAccess: 'none' }),
  lock: factsOf('read', { ...CALLS, dataAccess: 'reads' }),
  DECLARE: factsOf('session', { declaresCursor: true, takesSnapshot: true }),
  FETCH: factsOf('session'),
  write: factsOf('write'),
  BEGIN: factsOf('begin'),
  COMMIT: factsOf('end'),
}
const KEPT = { path: 'kept', standby: false, hasCommitWait: true }

test.each([
  // single, kept, cursor, proxy
  ['read for a replica', '....R ....R ....R .....'],
  ['read for the primary', '....R PH.C. PH.C. PH...'],
  ['read after a migration', '....R? PH.C. PH.C. P....?'],
  ['read without code', 'PH.C. PH.C. PH.C. PH...'],
  ['read with a function', 'PHWC. PHWC. PHwC. PH...'],
  ['read of a view with code', 'PHWC. PHWC. PHwC. PH...'],
  ['read of unknown names', 'PHWC.? PHWC. PHwC. PH...'],
  ['skimmed read', 'PHW..? PHWC. PHwC. PH...'],
  ['setting', 'P..C. P..C. PH.C. .....'],
  ['lock', 'PH.C. PH.C. PH.C. PH...'],
  ['DECLARE', 'PH.C. PH.C. PH.C. PH...'],
  ['FETCH', 'PHWC. PHWC. PHwC. .....'],
  ['write', 'PHWC. PHWC. PHWC. PH.C.'],
])('a %s on each path: %s', (name, expected) => {
  const facts = STATEMENTS[name]
  const { standby = false } = facts
  const paths = [SINGLE, { ...KEPT, standby }, { ...KEPT, path: 'cursor', standby }, { path: 'proxy', pins: !standby }]

  expect(paths.map(sent => lettersOf(facts, sent)).join(' ')).toBe(expected)
})

test.each([
  ['read for a replica', { ...SINGLE, isUnguarded: true }, 'PHWC.?'],
  ['read for the primary', { path: 'proxy', pins: false }, '.....'],
  ['read without code', { ...SINGLE, fallback: 'needs-primary' }, 'PHWC.'],
  ['setting', { ...SINGLE, fallback: 'behind' }, 'PH.C.'],
  ['setting', { ...KEPT, hasCommitWait: false }, 'PH.C.'],
  ['BEGIN', KEPT, '....R'],
  ['COMMIT', KEPT, '.....'],
])('a %s sent as %j: %s', (name, sent, expected) => {
  expect(lettersOf(STATEMENTS[name], sent)).toBe(expected)
})
