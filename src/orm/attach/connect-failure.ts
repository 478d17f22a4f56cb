import { isConnectError } from '../../core/execution/connect-errors.ts'
import { NoPrimaryError } from '../../core/execution/errors.ts'
import { NotServedError } from '../../core/walk/not-served-error.ts'

/** Why a statement got no connection. */
export interface ConnectFailure {
  readonly error: Error
  readonly isTimeout: boolean
}

/** `undefined`: the error is the statement's own. `isTimeout` judges the driver's errors. */
export function connectFailureOf(thrown: unknown, isTimeout: (error: Error) => boolean): ConnectFailure | undefined {
  const isNotServed = thrown instanceof NotServedError
  const error = isNotServed ? thrown.cause : thrown
  if (isConnectError(error)) return { error, isTimeout: isTimeout(error) }

  return isNotServed || thrown instanceof NoPrimaryError ? { error: thrown, isTimeout: false } : undefined
}
