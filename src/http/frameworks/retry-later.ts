/** Turns a `NotReadyError` into an HTTP response with status 503. */
import { NotReadyError } from '../../core/routing/degrade.js'

/** The value of the header `Retry-After`, in whole seconds. */
export function retryAfter(error: NotReadyError): string {
  return String(Math.ceil(error.retryAfterMs / 1_000))
}

/**
 * Adds the properties to a `NotReadyError` that make Express, Koa and Fastify answer with status 503 and
 * `Retry-After`. Returns its argument; any other value stays unchanged.
 */
export function retryLater(error: unknown): unknown {
  if (!(error instanceof NotReadyError)) return error
  return Object.assign(error, { status: 503, statusCode: 503, headers: { 'Retry-After': retryAfter(error) } })
}
