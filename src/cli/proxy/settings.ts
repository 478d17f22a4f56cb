/** Reads the proxy's command line and environment variables. */
import { readFileSync } from 'node:fs'
import { AUTH_QUERY } from '../../engines/postgres/server/grants/auth-query-grants.ts'
import { parseUsersFile } from '../../proxy/frontend/users-file.ts'
import { PROXY_DEFAULTS, type ProxyOptions } from '../../proxy/open-proxy.ts'
import { oneOf, parse, wholeNumber } from '../command.ts'
import { UsageError, usageErrorOf } from '../errors.ts'
import { parseServersFile, urlsIn } from './servers-file.ts'

export const DRAIN_SECONDS = 25
export const MEGABYTE = 2 ** 20
const PREFIX = 'TIDEMARK_PROXY_'

const [TEXT, FLAG] = [{ type: 'string' }, { type: 'boolean' }] as const
const OPTIONS = {
  listen: TEXT,
  servers: TEXT,
  balanced: { type: 'string', multiple: true },
  users: TEXT,
  'auth-query': TEXT,
  'tls-cert': TEXT,
  'tls-key': TEXT,
  'allow-plaintext': FLAG,
  http: TEXT,
  authority: TEXT,
  guarantee: TEXT,
  'commit-wait-ms': TEXT,
  'failover-wait-ms': TEXT,
  'no-replicas': FLAG,
  'wait-ms': TEXT,
  'by-table': FLAG,
  'no-defer-begin': FLAG,
  'max-clients': TEXT,
  'catalog-connections': TEXT,
  'max-message-mb': TEXT,
  'login-timeout': TEXT,
  'drain-timeout': TEXT,
} as const
type Name = keyof typeof OPTIONS

export interface Address {
  readonly host: string
  readonly port: number
}

/** Reads the files anew each time. Throws {@link UsageError}. */
export function settingsOf(args: readonly string[], env: NodeJS.ProcessEnv, warn: (message: string) => void) {
  const { values, positionals } = parse(args, OPTIONS)
  /** Reads an option's text, if it has one. `where` names the flag or the variable. */
  const read = <T>(name: Name, reader: (where: string, text: string) => T): T | undefined => {
    if (values[name] !== undefined) return reader(`--${name}`, String(values[name]))
    // `docker --env-file` keeps quotes.
    const text = env[variableOf(name)]?.trim().replace(/^(["'])((?:(?!\1).)*)\1$/s, '$2')
    return text ? reader(variableOf(name), text) : undefined
  }

  const amount = (name: Name, unit: number, min: number, max: number) =>
    read(name, (where, text) => unit * wholeNumber(where, text, 0, min, max))
  const given = positionals.length > 0 ? positionals : urlsIn(env[variableOf('urls')] ?? '')
  const listed = read('servers', (where, path) => parsed(where, path, bytes => parseServersFile(bytes, path, given.length > 0)))
  const nodes = [...given, ...(listed?.nodes ?? [])]
  const balanced = [...(values.balanced ?? urlsIn(env[variableOf('balanced')] ?? '')), ...(listed?.balanced ?? [])]
  if (nodes.length + balanced.length === 0) {
    throw new UsageError(`Expected the servers' URLs, such as postgres://user:password@host/database, or ${variableOf('urls')}`)
  }

  const [cert, key] = [read('tls-cert', fileOf), read('tls-key', fileOf)]
  if ((cert === undefined) !== (key === undefined)) throw new UsageError('--tls-cert and --tls-key must be used together')

  const authority = read('authority', (_, text) => text)
  /** What keeps replicas off. A flag or a variable comes first, since no reload takes it back. */
  const offBy =
    read('no-replicas', (where, text) => (flagOf(where, text) ? `${where}, until a restart without it` : undefined)) ??
    (listed?.noReplicas && 'the line no-replicas in the --servers file')

  const options: ProxyOptions = {
    nodes,
    balanced,
    ...read('listen', addressOf),
    ...(authority !== undefined && { authority }),
    users: read('users', (where, path) => parsed(where, path, bytes => parseUsersFile(bytes, path, warn))),
    authQuery: read('auth-query', queryOf),
    secret: secretsOf(env[variableOf('secret')]),
    guarantee: read('guarantee', (where, text) => oneOf(where, text, ['latest', 'commit-wait'])),
    commitWaitMs: amount('commit-wait-ms', 1, 10, 10_000),
    failoverWaitMs: amount('failover-wait-ms', 1, 0, 600_000),
    catalogConnections: amount('catalog-connections', 1, 0, 10_000),
    tls: cert && key && { cert, key },
    allowPlaintext: read('allow-plaintext', flagOf),
    waitMs: amount('wait-ms', 1, 0, 60_000),
    latestByTable: read('by-table', flagOf),
    useReplicas: offBy === undefined,
    deferBegin: !read('no-defer-begin', flagOf),
    maxClients: amount('max-clients', 1, 1, 1_000_000),
    maxMessageBytes: amount('max-message-mb', MEGABYTE, 1, 1_024),
    loginTimeoutMs: amount('login-timeout', 1_000, 1, 600),
  }

  const drainMs = amount('drain-timeout', 1_000, 0, 86_400) ?? DRAIN_SECONDS * 1_000
  return { options, offBy, http: read('http', addressOf), drainMs }
}

const variableOf = (name: string) => PREFIX + name.toUpperCase().replaceAll('-', '_')

function flagOf(where: string, text: string): boolean {
  if (/^(true|1|yes|on)$/i.test(text)) return true
  if (/^(false|0|no|off)$/i.test(text)) return false
  throw new UsageError(`${where} must be true or false, not '${text}'`)
}

/** A port alone means this machine. A colon and a port mean every address. */
function addressOf(where: string, text: string): Address {
  const [, host = PROXY_DEFAULTS.host, port] = /^(?:([\w.-]*|\[[\da-f:.]+\]):)?(\d{1,5})$/i.exec(text) ?? []
  if (!(Number(port) < 65_536)) throw new UsageError(`${where} must be HOST:PORT or PORT, such as 127.0.0.1:6543, not '${text}'`)
  return { host: host.replace(/[[\]]/g, '') || '0.0.0.0', port: Number(port) }
}

function fileOf(where: string, path: string): Buffer {
  try {
    return readFileSync(path)
  } catch (error) {
    // A variable may hold the key itself by mistake.
    const shown = /\n|-----|"|:\/\//.test(path) ? 'its value is not a file name' : `'${path}'`
    throw new UsageError(`${where} names a file that cannot be read (${(error as NodeJS.ErrnoException).code}): ${shown}`)
  }
}

function queryOf(where: string, text: string): string {
  if (text.includes('$1')) return text
  throw new UsageError(`${where} must be SQL with $1 for the user, such as '${AUTH_QUERY}'; use single quotes in a shell`)
}

/** The first one signs, and all are accepted. Nothing is trimmed: the library takes a secret as it is. */
function secretsOf(text = ''): string[] | undefined {
  if (text.trim() === '') return undefined
  const secrets = text.split(/,\s*/)
  if (secrets.every(secret => Buffer.byteLength(secret) >= 16)) return secrets
  throw new UsageError(`${variableOf('secret')} must be a secret of at least 16 bytes, or a comma-separated list of them`)
}

function parsed<T>(where: string, path: string, parser: (bytes: Buffer) => T): T {
  try {
    return parser(fileOf(where, path))
  } catch (error) {
    throw usageErrorOf(error)
  }
}
