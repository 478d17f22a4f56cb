/**
 * The error's message for people. Node throws an empty `AggregateError` when a host name has several addresses and all refuse the
 * connection; then the first inner error has the message.
 */
export function describeError(error: unknown): string {
  if (error instanceof AggregateError && error.message === '') return describeError(error.errors[0])
  if (!(error instanceof Error)) return String(error)
  return error.message || String((error as NodeJS.ErrnoException).code ?? error.name)
}
