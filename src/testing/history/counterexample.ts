import type { Finding } from './findings.ts'
import type { HistoryRecord } from './record.ts'

/**
 * Checks these records alone, without the rest of the recorded history. Returns whether they still show the violation.
 */
export type Shows = (records: readonly HistoryRecord[]) => boolean

/** The search for a counterexample first tries this many records of the violation's `context`. It rarely needs more. */
const SHORT = 32
/** The limit of one search for a minimal counterexample: how many records it may check, in all attempts together. */
const MAX_CHECKED = 10_000

/**
 * Finds a minimal set of records that still shows a violation.
 *
 * The search removes some records and runs the rules again. If the rules still find the violation, the records stay removed.
 * The search first removes large parts, then smaller ones, and finally single records.
 *
 * The search has a limit. If a violation needs a chain of about a hundred versions, the result may not be minimal.
 */
export function smallestCounterexample({ records, context }: Finding, shows: Shows): HistoryRecord[] {
  const [atFault, ...others] = new Set([...records, ...context.slice(0, SHORT)])
  const all = [...new Set([...others, ...context])]
  const attempts = new Attempts(some => shows([atFault!, ...some]))
  const enough = attempts.suffice(others) ? others : all.filter(record => record !== atFault)
  const needed = withoutParts(enough.reverse(), attempts)
  return [atFault!, ...needed].sort((a, b) => timeOf(a) - timeOf(b))
}

class Attempts {
  readonly #shows: Shows
  #budget = MAX_CHECKED

  constructor(shows: Shows) {
    this.#shows = shows
  }

  allows(count: number): boolean {
    return this.#budget > count
  }

  suffice(records: readonly HistoryRecord[]): boolean {
    this.#budget -= records.length + 1
    return this.#shows(records)
  }
}

function withoutParts(all: readonly HistoryRecord[], attempts: Attempts): readonly HistoryRecord[] {
  let needed = all
  for (let size = Math.max(1, needed.length); size >= 1; size = Math.floor(size / 2)) {
    for (let from = 0; from < needed.length && attempts.allows(needed.length);) {
      const fewer = needed.toSpliced(from, size)
      if (attempts.suffice(fewer)) {
        needed = fewer
        // Without this record, others may have become unnecessary. So start again.
        if (size === 1) from = 0
      } else from += size
    }
  }
  return needed
}

function timeOf(record: HistoryRecord): number {
  if (record.type === 'op') return record.start
  return record.type === 'version' ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY
}
