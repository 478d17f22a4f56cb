/**
 * Finds the connection strings in a text from an environment variable or a command line. Only the driver reads each
 * string. No error quotes the text, since it may hold a password.
 */
import { ConfigurationError } from '../../../core/support/errors.ts'

/** Separators count only in front of a scheme. Elsewhere they may belong to a password, or to a list of hosts. */
const BETWEEN_URLS = /(?<![\s,;])[\s,;]+(?=[a-z][\w+.-]*:\/\/|socket:\/)/i
export const SCHEME = /^([a-z][\w+.-]*):\/\//i
/** Scheme and credentials, hosts, path, query. */
const PARTS = /^([^/]*\/\/(?:[^/?#]*@)?)([^/?#]*)([^?]*)(?:\?(.*))?$/s
/** Text behind the host that looks like the end of a password, followed by the real host. */
const REST_OF_PASSWORD = /^(?:[?#][^=]*@|[^?]*@[^?]*[/:])/

/** A `#` beside a separator, or a semicolon that begins a line with a URL. */
const COMMENT = /(?:^|[\s,;])#|#[\s,;]|^[ \t]*;[ \t]*[a-z][\w+.-]*:\/\//im
const JSON_ARRAY = /^\s*['"]?\[\s*(?:["'\]]|[a-z]+:\/\/)/i
/** A variable as a shell, Compose, Kubernetes, a template or Windows writes it. A password may look like one, so it must stand alone. */
const VARIABLE = /(?:^|[\s,;])(?:\$(?:[{(]|[a-z_]\w*(?![^\s,;]))|\{\{|%\w+%(?![^\s,;]))/i
/** A search path may contain `$user`. */
const OPTIONS = /options=[^&]*/
const UP_TO_HOST = /^[^/]*\/\/[^/?#]*@/
const PASSWORD_OPTION = /password=[^&\r\n]*/g
/** What a driver would take for a part of a host, of the database's name, or of the last option. */
const LEFTOVERS: readonly (readonly [pattern: RegExp, what: string])[] = [
  [/[\s,;](?:undefined|null)(?![^\s,;])/, '"undefined" or "null"; check the variables that the list is made of'],
  [/\\n?$|\\n[a-z]+:\/\//, 'a backslash; remove it, and separate URLs by commas, spaces or real line breaks'],
  [/\s(?:\/\/|--)(?:\s|$)|[^\s,][ \t]*[\r\n]/, 'a text that is no URL; remove it'],
]

/**
 * Splits a list of URLs at commas, semicolons, spaces and line breaks. An empty text holds no URL. Throws
 * {@link ConfigurationError} for a comment, a JSON array, an unexpanded variable, and for other leftovers behind a URL.
 *
 * A comment is refused rather than skipped, because its end is unknown once a shell has joined the lines or split the words.
 */
export function splitList(text: string): string[] {
  if (COMMENT.test(text)) {
    throw new ConfigurationError(
      'a list of URLs cannot have comments; remove the comment, with any URL in it. In a password, write # as %23',
    )
  }

  if (JSON_ARRAY.test(text)) {
    throw new ConfigurationError(
      'a list of URLs cannot be a JSON array; remove the brackets and quotes, and separate the URLs by commas',
    )
  }

  return text
    .split(BETWEEN_URLS)
    .map(withoutEnding)
    .filter(url => url !== '')
    .map(refuseLeftovers)
}

function refuseLeftovers(url: string): string {
  const withoutPasswords = url.replace(UP_TO_HOST, '').replace(PASSWORD_OPTION, 'password')
  if (VARIABLE.test(withoutPasswords.replace(OPTIONS, ''))) {
    throw new ConfigurationError(
      "a server's URL is a variable that was not expanded; whatever sets the option must replace the variable by its value",
    )
  }

  const [, what] = LEFTOVERS.find(([pattern]) => pattern.test(withoutPasswords)) ?? []
  if (what !== undefined) throw new ConfigurationError(`a server's URL is followed by ${what}`)
  return url
}

function withoutEnding(url: string): string {
  if (/password=[^&]*$/.test(url)) return url.trim()
  let end = url.length
  while (end > 0 && /[\s,;]/.test(url[end - 1]!)) end--
  return url.slice(0, end).trim()
}

/** Whether a driver would take a part of the password for the host. Messages name the host. */
export function showsPassword(url: string): boolean {
  const [, head = '', hosts = ''] = PARTS.exec(url) ?? []
  return hosts !== '' && REST_OF_PASSWORD.test(url.slice(head.length + hosts.length))
}

/** Splits libpq's forms `//one:5432,two:5433/app` and `?host=one,two&port=5432,5433`. The drivers know neither. */
export function splitHosts(url: string): string[] {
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
    throw new ConfigurationError(
      `a server's URL has ${ports.length} ports for ${count} hosts; give one port, or one for each host`,
    )
  }
  if (count === 1) return [url]

  const others = parameters.filter(each => !/^(host|port)=/.test(each))
  return Array.from({ length: count }, (_, index) => {
    const own = (list: readonly string[]) => (list[index] ?? list[0])?.trim()
    const all = [...others, ...(own(hosts) ? [`host=${own(hosts)}`] : []), ...(own(ports) ? [`port=${own(ports)}`] : [])]
    return `${head}${own(addresses)}${path}${all.length === 0 ? '' : `?${all.join('&')}`}`
  })
}
