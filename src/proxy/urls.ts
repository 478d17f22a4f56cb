/** What the servers' URLs mean for the proxy, besides where the servers are. */
import { ConfigurationError } from '../core/support/errors.ts'
import { splitUrls } from '../engines/postgres/split-urls.ts'
import { userSuffixOf } from './backend/addresses.ts'
import type { ServerUrls } from './backend.ts'
import { isLoopback } from './frontend/loopback.ts'
import { destinationOf, optionOf, withLibpqModes } from './login/destination.ts'

/** Options of a URL that applications use to set up their sessions. */
const SESSION_OPTIONS = `options search_path schema currentSchema timezone TimeZone statement_timeout lock_timeout
  idle_in_transaction_session_timeout`.split(/\s+/)

/** One URL for each server. Throws {@link ConfigurationError}. */
export function serverUrlsOf({ nodes, balanced = [] }: ServerUrls) {
  const split = (texts: readonly string[]) => texts.flatMap(splitUrls).map(withLibpqModes)
  const urls = { nodes: split(nodes), balanced: split(balanced) }
  if (urls.nodes.length === 0)
    throw new ConfigurationError("the primary's URL is missing; a balanced address cannot be the primary")
  return { ...urls, all: [...urls.nodes, ...urls.balanced] }
}

/**
 * The users of the URLs, with their passwords. `undefined`: the user needs none.
 *
 * A URL without a password may be let in for the proxy's address, its system user or its certificate. The proxy must not
 * lend those to others. So it trusts such a user only where each of its clients could connect to the servers in the same way.
 */
export function usersOfUrls(urls: readonly string[], host: string): [string, string | undefined][] {
  const servers = urls.map(destinationOf)
  const isOpen = isLoopback(host) && servers.every(server => isLoopback(server.host) && server.tls?.cert === undefined)
  const users = servers.filter(({ password }, at) => (password !== undefined || isOpen) && userSuffixOf(urls[at]!, urls) === '')
  // The last entry of a user counts: that of the first URL that has a password.
  users.reverse().sort((one, other) => Number(one.password !== undefined) - Number(other.password !== undefined))
  return users.map(({ user, password }) => [user, password])
}

/**
 * Throws {@link ConfigurationError} if the proxy was given the application's old URL with its session options. The application
 * would use another schema or time zone without them. The proxy cannot pass them on, because their meaning depends on the driver.
 */
export function refuseSessionOptions(urls: readonly string[]): void {
  const names = SESSION_OPTIONS.filter(name => urls.some(url => changesSession(name, optionOf(url, name))))
  if (process.env.PGOPTIONS) names.push('PGOPTIONS')
  if (names.length === 0) return

  throw new ConfigurationError(
    `clients would not get these options of the servers' URLs: ${names.join(', ')}. Move them from the proxy to the application's URL, or use ALTER ROLE … SET`,
  )
}

/** Prisma's URLs name the default schema. */
function changesSession(name: string, value: string | undefined): boolean {
  return Boolean(value) && !(name === 'schema' && value === 'public')
}

/** Adds the cause to the error of a start, where the driver's words hide it. */
export function explained(error: unknown, urls: readonly string[]): unknown {
  if (!(error instanceof ConfigurationError) || !error.message.includes('does not support SSL')) return error
  const mode = urls.map(url => optionOf(url, 'sslmode')).find(Boolean) ?? process.env.PGSSLMODE
  if (mode !== 'prefer' && mode !== 'allow') return error
  const advice = `With sslmode=${mode}, the proxy does not fall back to plain text. For a server without TLS, write sslmode=disable`
  return new ConfigurationError(`${error.message}. ${advice}`, { cause: error.cause })
}
