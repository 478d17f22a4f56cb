/** Checks the origins that may get tokens, and the token header's name. Uses no Node module, because browsers load it. */

import { describeValue } from '../../core/support/describe-value.ts'
import { ConfigurationError } from '../../core/support/errors.ts'

/**
 * The origins of the given URLs. Throws {@link ConfigurationError} for an invalid one; `caller` names the
 * function in the message.
 */
export function checkOrigins(origins: unknown, caller: string): ReadonlySet<string> {
  if (!Array.isArray(origins)) throw new ConfigurationError(`${caller}: origins must be a list, not ${describeValue(origins)}`)
  return new Set(origins.map(url => originOf(url, caller)))
}

function originOf(url: unknown, caller: string): string {
  // `URL` also parses "localhost:8080", but takes "localhost" for the scheme.
  if (typeof url === 'string' && /^https?:/i.test(url) && URL.canParse(url)) return new URL(url).origin
  throw new ConfigurationError(`${caller}: an origin must be a URL such as "https://api.example.com", not ${describeValue(url)}`)
}

/** Throws {@link ConfigurationError} when `header` is no valid header name; `caller` names the function in the message. */
export function checkHeader(header: unknown, caller: string): void {
  if (typeof header === 'string' && /^[\w-]+$/.test(header)) return
  throw new ConfigurationError(`${caller}: header must be the name of an HTTP header, not ${describeValue(header)}`)
}
