/** Finds PostgreSQL's connection strings in a text. No error quotes the text, since it may hold a password. */
import { ConfigurationError } from '../../core/support/errors.ts'
import { SCHEME, showsPassword, splitHosts, splitList } from '../sql/config/split-urls.ts'

export { splitList }

const ADVICE = 'expected something like postgres://user:password@host:5432/database'
/** The driver ignores the scheme, so `pg://` and `postgis://` work. These schemes can only be a mistake. */
const OTHER_SYSTEMS = /^(https?|wss?|file|mysql|mariadb|mssql|sqlserver|oracle|sqlite|mongodb|rediss?|amqps?|prisma)\b/i

/**
 * Returns one connection string for each server that `text` names. The text may list several URLs, and a URL may list
 * several hosts as with libpq. Throws {@link ConfigurationError} for a text that names no PostgreSQL server.
 */
export function splitUrls(text: string): string[] {
  return splitList(text).map(checked).flatMap(splitHosts)
}

function checked(url: string): string {
  const scheme = SCHEME.exec(url)?.[1]
  if (/^["'“‘]/.test(url)) throw new ConfigurationError(`a server's URL cannot be parsed: it begins with a quote; ${ADVICE}`)
  if (/^(host|hostaddr|port|dbname|user|service|server)\s*=/i.test(url))
    throw new ConfigurationError(`a server's URL cannot be parsed: keywords such as host=… are not read; ${ADVICE}`)
  // The driver would take any other text for the name of a database, and the server would quote it in its error.
  if (scheme === undefined && !/^(\/(?!\/)|socket:|postgres(ql)?:)/i.test(url)) throw unreadableUrl()
  if (scheme === undefined) return url
  if (OTHER_SYSTEMS.test(scheme)) throw new ConfigurationError(`the URL of a server begins with ${scheme}://; ${ADVICE}`)
  if (showsPassword(url)) throw unreadableUrl()
  return url
}

/** The error for a connection string that the driver cannot read, or would misread. */
export function unreadableUrl(): ConfigurationError {
  return new ConfigurationError(
    `a server's URL cannot be parsed; ${ADVICE}. In a password, write / as %2F, ? as %3F and # as %23`,
  )
}
