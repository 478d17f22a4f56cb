/**
 * Remembers the errors that arose while a statement waited for its connection. A checked-out client connects lazily, so its
 * first statement gets them, but an ORM has other error classes for them than for a statement's own errors.
 */
const connectErrors = new WeakSet<Error>()

export function markConnectError(error: unknown): void {
  if (error instanceof Error) connectErrors.add(error)
}

export function isConnectError(error: unknown): error is Error {
  return error instanceof Error && connectErrors.has(error)
}
