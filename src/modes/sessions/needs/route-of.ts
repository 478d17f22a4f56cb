import type { RequestFacts } from './request-needs.ts'

/** A request's target may be a whole URL, with a password or a fragment. */
const BESIDE_PATH = /(?<=^\S+ )\w+:\/\/[^/]*|#.*/gs
const SEGMENT = /(?<=\/)[^/]+/g

/** A word of a route's name, such as `photos`, `v2` or `oauth2`. A token need not have a digit, but it is long or has capitals. */
const WORD = /^(?:[a-z]{1,15}\d?)?$/
const MAX_NAME_LENGTH = 20

/**
 * The request's method and path for the log, with `:id` for each segment that may be an id or a secret. That also lets the log
 * name a route once.
 */
export function routeOf(request: RequestFacts | undefined): string | undefined {
  return request?.route?.replace(BESIDE_PATH, '').replace(SEGMENT, segment => (isName(segment) ? segment : ':id'))
}

function isName(segment: string): boolean {
  return segment.length <= MAX_NAME_LENGTH && segment.split(/[-_.]/).every(word => WORD.test(word))
}
