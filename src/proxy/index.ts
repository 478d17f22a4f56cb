/** Puts the proxy together: the listener logs clients in, and the backend routes their statements. */
import { ConfigurationError } from '../core/support/errors.js'
import { withDefaults } from '../core/support/options.js'
import { splitUrls } from '../engines/postgres/split-urls.js'
import { type Backend, type BackendOptions, openBackend } from './backend.js'
import { Listener } from './frontend/listener.js'
import { isLoopback } from './frontend/loopback.js'
import { certificateOf } from './frontend/opening.js'
import { accountsOf } from './frontend/users.js'
import { type Destination, destinationOf, withLibpqModes } from './login/destination.js'

export const PROXY_DEFAULTS = Object.freeze({
  host: '127.0.0.1',
  port: 6543,
  allowPlaintext: false,
  maxClients: 5_000,
  loginTimeoutMs: 15_000,
})

export interface ProxyOptions extends BackendOptions {
  /** The address to listen on. Any but this machine's own needs `tls` or `allowPlaintext`. Default `127.0.0.1`. */
  readonly host?: string | undefined
  /** 0 takes any free port. Default 6543. */
  readonly port?: number | undefined
  /** Who may log in besides the users of the URLs: each with a password, an MD5 hash or a SCRAM secret. Default: nobody. */
  readonly users?: ReadonlyMap<string, string> | undefined
  /** The proxy's certificate and its key, in PEM. Default: no TLS. */
  readonly tls?: { readonly cert: string | Buffer; readonly key: string | Buffer } | undefined
  /** Whether clients of other machines may do without TLS. Default false. */
  readonly allowPlaintext?: boolean | undefined
  /** Further clients are refused with 53300. Default 5 000. */
  readonly maxClients?: number | undefined
  /** The time for a login, with the connection to the primary. Default 15 000. */
  readonly loginTimeoutMs?: number | undefined
}

export interface RunningProxy {
  readonly host: string
  readonly port: number
  /** The first server's URL, with the proxy's address and without options. It holds the password. */
  readonly url: string
  readonly db: Backend['db']
  readonly listener: Pick<Listener, 'clients' | 'refusals'>
  /** Takes no more clients, and gives open transactions `drainMs` to end (default 0). May be called repeatedly. */
  close(options?: { readonly drainMs?: number }): Promise<void>
}

/** Rejects with {@link ConfigurationError} for options that cannot work, and when no server answers. */
export async function startProxy(options: ProxyOptions): Promise<RunningProxy> {
  const { host, port, users, tls, allowPlaintext, maxClients, loginTimeoutMs, ...routing } = withDefaults(PROXY_DEFAULTS, options)
  if (!isLoopback(host) && tls === undefined && !allowPlaintext) {
    const advice = 'give --tls-cert and --tls-key, or --allow-plaintext on a network that you trust'
    throw new ConfigurationError(`other machines could reach ${host}, and the proxy has no TLS; ${advice}`)
  }
  const nodes = routing.nodes.flatMap(splitUrls).map(withLibpqModes)
  const certificate = tls && certificateOf(tls)
  const accounts = await accountsOf(secretsOf(nodes.map(destinationOf), users, host))
  const authority = typeof routing.authority === 'string' && { authority: withLibpqModes(routing.authority) }
  const backend = await openBackend({ ...routing, nodes, ...authority })
  const { connect, warn } = backend
  const listener = new Listener({ accounts, certificate, allowPlaintext, maxClients, loginTimeoutMs, connect, warn })
  const address = await listener.listen(host, port).catch(async error => {
    await backend.close()
    throw new Error(`cannot listen on port ${port} of ${host} (${error.code}); choose another address with --listen`)
  })
  const { user, password, database } = destinationOf(nodes[0]!)
  const shown = address.family === 'IPv6' ? `[${address.address}]` : address.address
  const login = [user, ...(password === undefined ? [] : [password])].map(encodeURIComponent).join(':')
  let closed: Promise<void> | undefined
  return {
    host: shown,
    port: address.port,
    url: `postgres://${login}@${shown}:${address.port}/${encodeURIComponent(database)}`,
    db: backend.db,
    listener,
    close: ({ drainMs = 0 } = {}) => (closed ??= listener.close(drainMs).then(() => backend.close())),
  }
}

/**
 * A URL without a password may be let in for the proxy's address, its system user or its certificate. The proxy must not
 * lend those to others. So it trusts such a user only where each of its clients could connect to the servers in the same way.
 */
function secretsOf(servers: readonly Destination[], users: ProxyOptions['users'], host: string) {
  const isOpen = isLoopback(host) && servers.every(server => isLoopback(server.host) && server.tls?.cert === undefined)
  const ofUrls = servers.filter(({ password }) => password !== undefined || isOpen)
  // The last entry of a user counts: the file's, and then that of the first URL that has a password.
  ofUrls.reverse().sort((one, other) => Number(one.password !== undefined) - Number(other.password !== undefined))
  const secrets = new Map([...ofUrls.map(({ user, password }) => [user, password] as const), ...(users ?? [])])
  if (secrets.size > 0) return secrets
  throw new ConfigurationError('nobody could log in: put a password in the URL or in PGPASSWORD, or give --users FILE')
}
