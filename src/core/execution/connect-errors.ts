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

/** Adds to the message of a driver's error, once. Its class and code stay, because applications and ORMs decide by them. */
export function explainConnectError(error: unknown, explanation: string | undefined): void {
  if (explanation === undefined || !(error instanceof Error) || error.message.endsWith(explanation)) return

  const { message, stack } = error
  error.message = message === '' ? explanation : `${message}. ${explanation}`
  if (stack !== undefined) error.stack = stack.replace(/^.*/, header => `${header}. ${explanation}`)
}
