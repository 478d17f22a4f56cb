/** Turns a `NotReadyError` into an HTTP response with status 503. */
import { NotReadyError } from '../../modes/strategies/degrade.ts'

/** The properties of an error from which Express, Koa and Fastify build their response. */
interface HttpError {
  readonly status?: unknown
  readonly statusCode?: unknown
  readonly headers?: object
}

/** The value of the header `Retry-After`, in whole seconds. */
export function retryAfter(error: NotReadyError): string {
  return String(Math.ceil(error.retryAfterMs / 1_000))
}

/**
 * Adds the properties to a `NotReadyError`, or to an error that wraps one, that make Express, Koa and Fastify answer with
 * status 503 and `Retry-After`. Returns its argument. A wrapper keeps a status that the application has given it.
 */
export function retryLater(error: unknown): unknown {
  const notReady = NotReadyError.find(error)
  if (notReady === undefined || !Object.isExtensible(error)) return error

  const thrown = error as HttpError
  const hasOwnStatus = error !== notReady && (thrown.status ?? thrown.statusCode) !== undefined
  if (hasOwnStatus) return error

  const headers = { ...thrown.headers, 'Retry-After': retryAfter(notReady) }
  return Object.assign(thrown, { status: 503, statusCode: 503, headers })
}
