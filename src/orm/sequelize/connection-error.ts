import type { ConnectFailure } from '../attach/connect-failure.ts'
import type { Sequelize } from './internals.ts'

const CLASS_BY_CODE: Readonly<Record<string, string>> = {
  ECONNREFUSED: 'ConnectionRefusedError',
  EHOSTUNREACH: 'HostNotReachableError',
  EINVAL: 'InvalidConnectionError',
  ENOTFOUND: 'HostNotFoundError',
  ER_ACCESS_DENIED_ERROR: 'AccessDeniedError',
}

/** The error that Sequelize's own pool gives for this failure. */
export function connectionError(sequelize: Sequelize, { error, isTimeout }: ConnectFailure): Error {
  const name = isTimeout ? 'ConnectionAcquireTimeoutError' : (CLASS_BY_CODE[Reflect.get(error, 'code')] ?? 'ConnectionError')
  const ErrorClass: new (parent: Error) => Error = Reflect.get(sequelize.constructor, name)
  return new ErrorClass(error)
}
