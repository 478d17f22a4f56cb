/** Puts the proxy together: the listener logs clients in, and the backend routes their statements. */
import { ConfigurationError } from '../core/support/errors.ts'
import { MAX_TIMER_MS } from '../core/support/kinds.ts'
import { withDefaults } from '../core/support/options.ts'
import { type Backend, type BackendOptions, openBackend } from './backend.ts'
import { AuthQuery } from './frontend/auth-query.ts'
import { Listener } from './frontend/listener.ts'
import { isLoopback } from './frontend/loopback.ts'
import { certificateOf } from './frontend/opening.ts'
import { Users } from './frontend/users.ts'
import { destinationOf, forgetDestinations, withLibpqModes } from './login/destination.ts'
import { explained, refuseSessionOptions, serverUrlsOf, usersOfUrls } from './urls.ts'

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
  /** SQL that returns the name and the secret of the user `$1`, for users who are not listed. Default: none. */
  readonly authQuery?: string | undefined
  /** The proxy's certificate and its key, in PEM. Default: no TLS. */
  readonly tls?: { readonly cert: string | Buffer; readonly key: string | Buffer } | undefined
  /** Whether clients of other machines may do without TLS. Default false. */
  readonly allowPlaintext?: boolean | undefined
  /** Further clients are refused with 53300. Default 5 000. */
  readonly maxClients?: number | undefined
  /** The time for a login, with the connection to the primary unless `isInProcess`. Default 15 000. */
  readonly loginTimeoutMs?: number | undefined
  /** For `in-process.ts`: the clients get the URL's options, and the port does not keep the process alive. Default false. */
  readonly isInProcess?: boolean
}

export type Reloadable = Pick<ProxyOptions, 'nodes' | 'balanced' | 'users' | 'tls' | 'useReplicas'>

export interface RunningProxy {
  readonly host: string
  readonly port: number
  /** The first server's URL, with the proxy's address and without options. It holds the password. */
  readonly url: string
  readonly db: Backend['db']
  /** Shows that a test has taken the fast path. */
  readonly fastPath: Backend['fastPath']
  readonly failures: Backend['failures']
  readonly listener: Pick<Listener, 'clients' | 'refusals'>
  /**
   * Replaces the servers, the users, the certificate and, if given, `useReplicas`. Ends no client. Resolves to the changes
   * of servers, in words. Rejects with {@link ConfigurationError}, and keeps the old values then.
   */
  reload(values: Reloadable): Promise<string[]>
  /** Takes no more clients, and gives open transactions `drainMs` to end (default 0). May be called repeatedly. */
  close(options?: { readonly drainMs?: number }): Promise<void>
}

/** Rejects with {@link ConfigurationError} for options that cannot work, and when no server answers. */
export async function openProxy(options: ProxyOptions): Promise<RunningProxy> {
  const {
    host,
    port,
    users: _,
    tls,
    authQuery,
    allowPlaintext,
    maxClients,
    loginTimeoutMs,
    isInProcess,
    ...routing
  } = withDefaults(PROXY_DEFAULTS, options)

  const users = new Users()
  const prepare = (next: Reloadable) => prepared(next, users, { host, allowPlaintext, authQuery, isInProcess })
  let current = await prepare(options)
  current.useUsers()
  const authority = typeof routing.authority === 'string' && { authority: withLibpqModes(routing.authority) }
  const { nodes, balanced, all } = current.urls
  // Logins may depend on the monitor's connection (`backend/secrets.ts`), so an idle proxy keeps it.
  const awake = authQuery !== undefined && { idleAfterMs: MAX_TIMER_MS }
  const backend = await openBackend({ ...routing, nodes, balanced, ...authority, ...awake }).catch(error => {
    throw explained(error, all)
  })
  const { connect, warn } = backend
  if (authQuery !== undefined) users.query = new AuthQuery(user => backend.secretOf(authQuery, user), warn)
  const certificate = () => current.certificate
  // In the application's process, the driver's own connection timeout decides how long to wait for a stalled primary.
  const limits = { maxClients, loginTimeoutMs, limitsConnecting: !isInProcess }
  const listener = new Listener({ users, certificate, allowPlaintext, ...limits, connect, warn })
  const address = await listener.listen(host, port).catch(async error => {
    await backend.close()
    throw new Error(`cannot listen on port ${port} of ${host} (${error.code}); choose another address with --listen`, {
      cause: error,
    })
  })
  if (isInProcess) listener.unref()
  const { user, password, database } = destinationOf(nodes[0]!)
  const shown = address.family === 'IPv6' ? `[${address.address}]` : address.address
  const login = [user, ...(password === undefined ? [] : [password])].map(encodeURIComponent).join(':')
  // `pg` does not decode %2B and the like in a path.
  const path = encodeURI(database).replace(/[?#]/g, encodeURIComponent)

  const reload = async (values: Reloadable) => {
    forgetDestinations()
    const next = await prepare(values)
    const changes = await backend.replaceServers(next.urls)
    if (values.useReplicas !== undefined && backend.switchReplicas(values.useReplicas))
      changes.push(`replicas are switched ${values.useReplicas ? 'on' : 'off'}`)
    next.useUsers()
    current = next
    return changes
  }

  let reloads: Promise<unknown> = Promise.resolve()
  let closed: Promise<void> | undefined
  return {
    host: shown,
    port: address.port,
    url: `postgres://${login}@${shown}:${address.port}/${path}`,
    db: backend.db,
    fastPath: backend.fastPath,
    failures: backend.failures,
    listener,
    reload(values) {
      const done = reloads.then(() => reload(values))
      reloads = done.catch(() => {})
      return done
    },
    close: ({ drainMs = 0 } = {}) =>
      (closed ??= Promise.all([listener.close(drainMs, isInProcess), reloads]).then(() => backend.close())),
  }
}

interface FixedOptions {
  readonly host: string
  readonly allowPlaintext: boolean
  readonly authQuery: string | undefined
  readonly isInProcess: boolean | undefined
}

/** Checks what can change while the proxy runs, and puts nothing in force. */
async function prepared(values: Reloadable, users: Users, { host, allowPlaintext, authQuery, isInProcess }: FixedOptions) {
  if (!isLoopback(host) && values.tls === undefined && !allowPlaintext) {
    const advice = 'give --tls-cert and --tls-key, or --allow-plaintext on a network that you trust'
    throw new ConfigurationError(`other machines could reach ${host}, and the proxy has no TLS; ${advice}`)
  }

  const urls = serverUrlsOf(values)
  if (!isInProcess) refuseSessionOptions(urls.all)
  const certificate = values.tls && certificateOf(values.tls)
  const secrets = new Map([...usersOfUrls(urls.all, host), ...(values.users ?? [])])
  if (secrets.size === 0 && authQuery === undefined) {
    const advice = 'put a password in the URL or in PGPASSWORD, or give --users FILE or --auth-query; .pgpass is not read'
    throw new ConfigurationError(`no client would be able to log in: ${advice}`)
  }

  return { urls, certificate, useUsers: await users.prepare(secrets) }
}
