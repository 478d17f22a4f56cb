import { relation } from '../evidence.ts'
import type { Finding, Findings } from '../findings.ts'
import type { History } from '../history.ts'
import type { AskedGuarantee } from '../record.ts'
import type { Version } from '../version.ts'
import { type Operation, precedes } from '../version.ts'
import { byOperation, quote, time } from '../words.ts'

const STRENGTH: Readonly<Record<AskedGuarantee, number>> = {
  eventual: 0,
  'read-your-writes': 1,
  'monotonic-reads': 2,
  'commit-wait': 3,
  latest: 4,
}

/** Checks that an answer gave the guarantee that the client asked for, and that it came before the deadline. */
export function checkPromises(operation: Operation, history: History, findings: Findings): void {
  if (operation.acknowledged && operation.reads.length > 0) checkDowngrade(operation, findings)
  if (operation.deadlineMs !== undefined) checkDeadline(operation, operation.deadlineMs, history, findings)
}

function checkDowngrade({ asked, achieved, record }: Operation, findings: Findings): void {
  const rule = 'no-silent-downgrade'
  if (STRENGTH[achieved] >= STRENGTH[asked] || record.mayDegrade === true) findings.holds(rule)
  else {
    findings.violated(rule, () => ({
      message: `${byOperation(record)} asked for ${asked} and was given ${achieved}, which the caller had not allowed`,
      session: record.session,
      records: [record],
      context: [],
    }))
  }
}

function checkDeadline({ record }: Operation, deadlineMs: number, { latest, latestTime }: History, findings: Findings): void {
  const rule = 'deadlines-kept'
  const { id, start, end, session } = record
  // Without an answer, the deadline is missed only if the recorded history goes on beyond it.
  if ((end ?? latestTime) - start > deadlineMs) {
    const took = end === undefined ? 'was not answered' : `took ${time(end - start)} ms`
    findings.violated(rule, () => ({
      message: `operation ${id} of session ${quote(session)} ${took}; its deadline was ${deadlineMs} ms`,
      session,
      records: end === undefined ? [record, latest!] : [record],
      context: [],
    }))
  } else if (end === undefined) findings.undecided(rule)
  else findings.holds(rule)
}

export function checkBounds({ gauges }: History, findings: Findings): void {
  for (const gauge of gauges) {
    const { name, value, bound } = gauge
    if (value <= bound) findings.holds('bounds-kept')
    else
      findings.violated('bounds-kept', () => ({
        message: `${quote(name)} reached ${value}; its bound is ${bound}`,
        records: [gauge],
        context: [],
      }))
  }
}

/**
 * Returns a read that the session made after its lost write, and that showed a value of the key that was not lost.
 * `undefined` if there was none.
 */
function readAgain({ of }: Version, write: Operation, history: History): Operation | undefined {
  const read = history.logOf(write, of)?.keptRead
  return read !== undefined && precedes(write, read) ? read : undefined
}

/**
 * Checks that the session was told of each write that it lost. A write is lost if it was acknowledged, but did not lead to
 * the key's final value. A session that never reads the key again need not be told.
 */
export function checkLostWrites(write: Operation, history: History, findings: Findings): void {
  for (const version of write.writes) {
    if (version.fate !== 'lost') continue
    const { lostWrites } = findings
    lostWrites.total++
    const read = readAgain(version, write, history)
    if (write.session.hasLossReport(write.record)) {
      lostWrites.reported++
      findings.holds('lost-writes-reported')
    } else if (read !== undefined) {
      lostWrites.unreported++
      findings.violated('lost-writes-reported', () => violationOf(version, write, read))
    }
  }
}

function violationOf(lost: Version, { record }: Operation, read: Operation): Omit<Finding, 'rule'> {
  const final = lost.of.final!
  const looked = `operation ${read.record.id} of that session read ${quote(lost.key)} again`
  return {
    message: `${byOperation(record)} wrote ${quote(lost.value)}, which was lost; ${looked}, and the loss was never reported to the session`,
    session: record.session,
    key: lost.key,
    records: [record, read.record, lost.of.finalRecord!],
    context: [
      ...relation(final, lost),
      ...read.reads.filter(({ of }) => of === lost.of).flatMap(version => relation(version, final)),
    ],
  }
}
