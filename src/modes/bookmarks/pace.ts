/** How a caller has been reading. That decides whether a wait for a replica is worthwhile, and never whether a read is safe. */
export class Pace {
  /** How many reads the ladder has routed since a statement needed the primary, and how many before that statement. */
  run = 0
  lastRun = 0
  /** After a wait in vain, the caller does not wait again before this time. */
  waitsFrom = Number.NEGATIVE_INFINITY
  /** For an HTTP request: how long it has been reading, and up to which time that is counted. */
  readingMs = 0
  countedUntil: number | undefined
  /** For an HTTP request: the highest lag that it has met. A single estimate can be far too low, and a wait by it would fail. */
  lagMs = 0
  /** For an HTTP request: when it may next query a ceiling that it does not wait for. */
  queriesFrom = Number.NEGATIVE_INFINITY
}
