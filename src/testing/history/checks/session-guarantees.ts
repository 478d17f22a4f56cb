import { relation } from '../evidence.ts'
import type { Findings } from '../findings.ts'
import type { History } from '../history.ts'
import type { RuleName } from '../rules.ts'
import type { Operation, Version } from '../version.ts'
import { byOperation, quote } from '../words.ts'
import type { Entry, Excuse, Timeline } from './timeline.ts'

/**
 * Checks the four session guarantees for one operation, key by key. The value that it read or wrote must be, or have
 * replaced, everything that the session wrote or read before. Call this for each acknowledged operation, when all
 * earlier operations of the session are in the session's log.
 */
export function checkSessionGuarantees(operation: Operation, history: History, findings: Findings): void {
  const { achieved } = operation
  if (achieved !== 'eventual') {
    for (const shown of operation.reads) {
      const log = history.logOf(operation, shown.of)
      if (log === undefined) continue
      checkAgainst('read-your-writes', log.written, shown, operation, excuseOfReads, findings)
      if (operation.isMonotonic) checkAgainst('monotonic-reads', log.seenMonotonic, shown, operation, excuseOfReads, findings)
    }
  }

  for (const version of operation.writes) {
    const log = history.logOf(operation, version.of)
    checkAgainst('monotonic-writes', log?.written, version, operation, excuseOfWrites, findings)
    checkAgainst('writes-follow-reads', log?.seen, version, operation, excuseOfWrites, findings)
  }
}

const excuseOfReads: Excuse = ({ version: { fate }, operation: did }, read) => {
  if (fate === 'kept' || !read.session.hasLossReport(did.record, read.record)) return 'no'
  return fate === 'lost' ? 'yes' : 'maybe'
}

/**
 * Decides whether a write need not build on a version that its session wrote or read before. It need not if a
 * failover lost that version. Only the rules for reads check that the session was told of the loss.
 */
export const excuseOfWrites: Excuse = ({ version: { fate, of } }) => {
  if (fate === 'lost') return 'yes'
  return fate === 'unknown' && of.final !== undefined ? 'maybe' : 'no'
}

/** Checks one rule: `shown`, which the operation read or wrote, must include the earlier versions in `before`. */
export function checkAgainst(
  rule: RuleName,
  before: Timeline | undefined,
  shown: Version,
  operation: Operation,
  excuse: Excuse,
  findings: Findings,
): void {
  if (before === undefined) return
  const missing = before.missing(shown, operation, excuse)
  if (missing === 'nothing') findings.holds(rule)
  else if (missing === 'undecided') findings.undecided(rule)
  else if (missing !== 'vacuous') violated(rule, missing, shown, operation, findings)
}

const WORDS: Partial<Record<RuleName, readonly [did: string, did: string, lacks: string]>> = {
  'read-your-writes': ['wrote', 'read', ', which does not include it'],
  'monotonic-reads': ['read', 'read', ', which does not include it'],
  latest: ['wrote', 'read', ', which does not include it'],
  'monotonic-writes': ['wrote', 'wrote', ' upon a version that does not include it'],
  'writes-follow-reads': ['read', 'wrote', ' upon a version that does not include it'],
}

function violated(rule: RuleName, missing: Entry, shown: Version, { record }: Operation, findings: Findings): void {
  findings.violated(rule, () => {
    const { version } = missing
    const { final, finalRecord } = version.of
    // If the session got reports of losses, the counterexample must also show that this version was not lost.
    const kept = version.fate === 'kept' ? [finalRecord!, ...relation(final!, version)] : []
    const [first, then, lacks] = WORDS[rule]!
    const before = `${byOperation(missing.operation.record)} ${first} ${quote(version.value)}`
    return {
      message: `${before}; operation ${record.id}, which began later, ${then} ${quote(shown.value)}${lacks}`,
      session: record.session,
      key: version.key,
      records: [record, missing.operation.record],
      context: [...relation(shown, version), ...kept],
    }
  })
}
