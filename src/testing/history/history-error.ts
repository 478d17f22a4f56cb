/** The recorded history cannot be checked: a malformed line, a duplicate id or value, or a cycle of versions. */
export class HistoryError extends Error {
  readonly code = 'TIDEMARK_HISTORY'
  /** The number of the record, or of the line in a file, from 1. Absent if the error is not about a single record. */
  readonly record: number | undefined
  /** The message without the place of the error: what is wrong, and what was expected. */
  readonly problem: string

  constructor(place: string, record: number | undefined, problem: string, options?: ErrorOptions) {
    super(`${place}: ${problem}`, options)
    this.name = 'HistoryError'
    this.record = record
    this.problem = problem
  }
}
