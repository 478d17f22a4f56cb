/** Reads the proxy's command line and environment variables. */
import { readFileSync } from 'node:fs'
import { splitList } from '../../engines/postgres/split-urls.js'
import { parseUsersFile } from '../../proxy/frontend/users-file.js'
import { PROXY_DEFAULTS, type ProxyOptions } from '../../proxy/index.js'
import { parse, wholeNumber } from '../command.js'
import { UsageError, usageErrorOf } from '../errors.js'

export const DRAIN_SECONDS = 25
export const MEGABYTE = 2 ** 20
const PREFIX = 'TIDEMARK_PROXY_'

const [TEXT, FLAG] = [{ type: 'string' }, { type: 'boolean' }] as const
const OPTIONS = {
  listen: TEXT,
  users: TEXT,
  'tls-cert': TEXT,
  'tls-key': TEXT,
  'allow-plaintext': FLAG,
  http: TEXT,
  authority: TEXT,
  'wait-ms': TEXT,
  'by-table': FLAG,
  'no-defer-begin': FLAG,
  'max-clients': TEXT,
  'max-message-mb': TEXT,
  'login-timeout': TEXT,
  'drain-timeout': TEXT,
} as const
type Name = keyof typeof OPTIONS

export interface Address {
  readonly host: string
  readonly port: number
}

/** Throws {@link UsageError}. */
export function settingsOf(args: readonly string[], env: NodeJS.ProcessEnv) {
  const { values, positionals } = parse(args, OPTIONS)
  /** Reads an option's text, if it has one. `where` names the flag or the variable. */
  const read = <T>(name: Name, reader: (where: string, text: string) => T): T | undefined => {
    if (values[name] !== undefined) return reader(`--${name}`, String(values[name]))
    const text = env[variableOf(name)]?.trim()
    return text ? reader(variableOf(name), text) : undefined
  }
  const amount = (name: Name, unit: number, min: number, max: number) =>
    read(name, (where, text) => unit * wholeNumber(where, text, 0, min, max))
  const nodes = positionals.length > 0 ? positionals : splitList(env[variableOf('urls')] ?? '')
  if (nodes.length === 0) {
    throw new UsageError(`Expected the servers' URLs, such as postgres://user:password@host/database, or ${variableOf('urls')}`)
  }
  const [cert, key] = [read('tls-cert', fileOf), read('tls-key', fileOf)]
  if ((cert === undefined) !== (key === undefined)) throw new UsageError('--tls-cert and --tls-key need each other')
  const authority = read('authority', (_, text) => text)
  const options: ProxyOptions = {
    nodes,
    ...read('listen', addressOf),
    ...(authority !== undefined && { authority }),
    users: read('users', usersOf),
    tls: cert && key && { cert, key },
    allowPlaintext: read('allow-plaintext', flagOf),
    waitMs: amount('wait-ms', 1, 0, 60_000),
    latestByTable: read('by-table', flagOf) ?? false,
    deferBegin: !read('no-defer-begin', flagOf),
    maxClients: amount('max-clients', 1, 1, 1_000_000),
    maxMessageBytes: amount('max-message-mb', MEGABYTE, 1, 1_024),
    loginTimeoutMs: amount('login-timeout', 1_000, 1, 600),
  }
  return { options, http: read('http', addressOf), drainMs: amount('drain-timeout', 1_000, 0, 86_400) ?? DRAIN_SECONDS * 1_000 }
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
    const shown = /\n|-----|"/.test(path) ? 'its value is no file name' : `'${path}'`
    throw new UsageError(`${where} names a file that cannot be read (${(error as NodeJS.ErrnoException).code}): ${shown}`)
  }
}

function usersOf(where: string, path: string): Map<string, string> {
  try {
    return parseUsersFile(fileOf(where, path), path)
  } catch (error) {
    throw usageErrorOf(error)
  }
}
