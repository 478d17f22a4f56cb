/**
 * Finds a request for TLS in a node's options and URL. mysql2 knows only the option `ssl`. It ignores the spellings of
 * other clients, such as `ssl-mode=REQUIRED`, and connects in plain text.
 */
import type { PoolOptions, SslOptions } from 'mysql2'
import { isObject } from '../../core/support/describe-value.ts'
import { ConfigurationError } from '../../core/support/errors.ts'

const ABOUT_TLS = /ssl|tls|encrypt|(?<!in)secure|certificate|verify|rejectUnauthorized/i
const TLS_SCHEME = /^(?:(?:mysql2?|mariadb)s|[^:]*(?:ssl|tls)[^:]*):\/\//i
/** A parameter behind any separator, also one that the driver takes for a part of a value or of the database's name. */
const PARAMETER = /[?&;#]\s*([\w.[\]-]+)(?:=([^?&;#]*))?/g
const NO_REQUEST = /^(?:false|0|no|off|disabled?|allow|prefer(?:red)?|null|undefined)$/i

/** The values of `--ssl-mode`, and libpq's. */
const MODES: readonly (readonly [RegExp, SslOptions])[] = [
  [/^required?$/i, {}],
  [/^verify[-_]ca$/i, { rejectUnauthorized: true }],
  [/^verify[-_](?:identity|full)$/i, { rejectUnauthorized: true, verifyIdentity: true }],
]

/**
 * Returns the options with the `ssl` that `ssl-mode` or `ssl=true` asks for. Throws {@link ConfigurationError} if
 * anything else asks for TLS, and the connection would have none. `common`: the `ssl` of the option `pool`.
 */
export function withRequestedTls(given: PoolOptions, url: string | undefined, common: PoolOptions['ssl']): PoolOptions {
  const options: PoolOptions & Record<string, unknown> = { ...given }
  if (/^(?:true|1)$/i.test(String(options.ssl))) options.ssl = { ...(isObject(common) && common), ...MODES[2]![1] }
  for (const [name, value] of Object.entries(options)) {
    const mode = /^ssl[-_]?mode$/i.test(name) && MODES.find(([spelling]) => spelling.test(String(value).trim()))?.[1]
    if (!mode) continue
    delete options[name]
    // A profile's name stands for its certificates, which are verified.
    if (typeof options.ssl !== 'string') options.ssl = { ...(options.ssl || { rejectUnauthorized: false }), ...mode }
  }

  const ignored = options.ssl ? undefined : (requestIn(options) ?? requestInUrl(url ?? '') ?? requestInUrl(given.uri ?? ''))
  if (ignored === undefined) return options

  throw new ConfigurationError(
    `a server's configuration requests TLS with "${ignored}", which mysql2 would ignore. Give the option pool: { ssl: { … } }, or put ssl-mode=REQUIRED, VERIFY_CA or VERIFY_IDENTITY into the URL's query`,
  )
}

function requestIn(options: object): string | undefined {
  const requestsTls = ([name, value]: [string, unknown]) =>
    // An odd name comes from a URL, and may hold any part of it.
    /^[\w.[\]-]+$/.test(name) &&
    (ABOUT_TLS.test(name) ? !NO_REQUEST.test(String(value).trim()) : isObject(value) && 'ssl' in value && Boolean(value.ssl))
  return Object.entries(options).find(requestsTls)?.[0]
}

function requestInUrl(url: string): string | undefined {
  const behindHost = url.replace(/^[^/]*\/\/[^/?#]*/, '').replace(/%3F|%26/gi, '&')
  const parameters = [...behindHost.matchAll(PARAMETER)].map(([, name, value = '']) => [name, value])
  return TLS_SCHEME.exec(url)?.[0] ?? requestIn(Object.fromEntries(parameters))
}
