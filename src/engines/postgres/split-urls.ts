/**
 * Finds the connection strings in a text from an environment variable or a command line. Only the driver reads each
 * string (`client-config.ts`). No error quotes the text, since it may hold a password.
 */
import { ConfigurationError } from '../../core/support/errors.js'

const ADVICE = 'expected something like postgres://user:password@host:5432/database'
/** Separators count only in front of a scheme. Elsewhere they may belong to a password, or to a list of hosts. */
const BETWEEN_URLS = /(?<![\s,;])[\s,;]+(?=[a-z][\w+.-]*:\/\/|socket:\/)/i
const SCHEME = /^([a-z][\w+.-]*):\/\//i
/** The driver ignores the scheme, so `pg://` and `postgis://` work. These schemes can only be a mistake. */
const OTHER_SYSTEMS = /^(https?|wss?|file|mysql|mariadb|mssql|sqlserver|oracle|sqlite|mongodb|rediss?|amqps?|prisma)\b/i
/** Scheme and credentials, hosts, path, query. */
const PARTS = /^([^/]*\/\/(?:[^/?#]*@)?)([^/?#]*)([^?]*)(?:\?(.*))?$/s
/** Text behind the host that looks like the end of a password, followed by the real host. */
const REST_OF_PASSWORD = /^(?:[?#][^=]*@|[^?]*@[^?]*[/:])/

/** Splits a list of URLs at commas, semicolons, spaces and line breaks. An empty text holds no URL. */
export function splitList(text: string): string[] {
  return text
    .split(BETWEEN_URLS)
    .map(withoutEnding)
    .filter(url => url !== '')
}

/**
 * Returns one connection string for each server that `text` names. The text may list several URLs, and a URL may list
 * several hosts as with libpq. Throws {@link ConfigurationError} for a text that names no PostgreSQL server.
 */
export function splitUrls(text: string): string[] {
  return splitList(text).map(checked).flatMap(splitHosts)
}

function withoutEnding(url: string): string {
  if (/password=[^&]*$/.test(url)) return url.trim()
  let end = url.length
  while (end > 0 && /[\s,;]/.test(url[end - 1]!)) end--
  return url.slice(0, end).trim()
}

function checked(url: string): string {
  const scheme = SCHEME.exec(url)?.[1]
  // The driver would take any other text for the name of a database, and the server would quote it in its error.
  if (scheme === undefined && !/^(\/(?!\/)|socket:|postgres(ql)?:)/i.test(url)) throw unreadableUrl()
  if (scheme === undefined) return url
  if (OTHER_SYSTEMS.test(scheme)) throw new ConfigurationError(`the URL of a node begins with ${scheme}://; ${ADVICE}`)
  const [, head = '', hosts = ''] = PARTS.exec(url) ?? []
  // The driver would take a part of the password for the host, and messages name the host.
  if (hosts !== '' && REST_OF_PASSWORD.test(url.slice(head.length + hosts.length))) throw unreadableUrl()
  return url
}

/** The error for a connection string that the driver cannot read, or would misread. */
export function unreadableUrl(): ConfigurationError {
  return new ConfigurationError(`a node's URL cannot be parsed; ${ADVICE}. In a password, write / as %2F, ? as %3F and # as %23`)
}

/** Splits libpq's forms `//one:5432,two:5433/app` and `?host=one,two&port=5432,5433`. The driver knows neither. */
function splitHosts(url: string): string[] {
  const [, head, authority = '', path, query] = PARTS.exec(url) ?? []
  if (head === undefined) return [url]
  const parameters = query?.split('&') ?? []
  const listOf = (name: string) => {
    const parameter = parameters.findLast(each => each.startsWith(`${name}=`))
    return parameter?.slice(name.length + 1).split(/,|%2C/i) ?? []
  }
  const [addresses, hosts, ports] = [authority.split(','), listOf('host'), listOf('port')]
  const count = hosts.length || addresses.length
  if (ports.length > 1 && ports.length !== count) {
    throw new ConfigurationError(`a node's URL has ${ports.length} ports for ${count} hosts; give one port, or one for each host`)
  }
  if (count === 1) return [url]
  const others = parameters.filter(each => !/^(host|port)=/.test(each))
  return Array.from({ length: count }, (_, index) => {
    const own = (list: readonly string[]) => (list[index] ?? list[0])?.trim()
    const all = [...others, ...(own(hosts) ? [`host=${own(hosts)}`] : []), ...(own(ports) ? [`port=${own(ports)}`] : [])]
    return `${head}${own(addresses)}${path}${all.length === 0 ? '' : `?${all.join('&')}`}`
  })
}
