import type { RequestFacts } from './request-needs.js'

/** A part of a path that is a number, a UUID or the like. */
const ID = /\/(\d+|(?=[^/]*\d)[^/]{8,})(?=\/|$)/g

/** The request's method and path with `:id` for each id, so that the log can name a route once. */
export function routeOf(request: RequestFacts | undefined): string | undefined {
  return request?.route?.replace(ID, '/:id')
}
