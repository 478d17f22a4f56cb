import { isIP, type NetConnectOpts } from 'node:net'
import { join } from 'node:path'
import { type ConnectionOptions, createSecureContext } from 'node:tls'
import { LRUCache } from 'lru-cache'
import { ConfigurationError } from '../../core/support/errors.ts'
import { ownDriver } from '../own-driver.ts'

/** How a server's URL is reached, and whom it names. */
export interface Destination {
  readonly host: string
  readonly address: NetConnectOpts
  /** `undefined`: without TLS. */
  readonly tls: ConnectionOptions | undefined
  readonly isTlsDirect: boolean
  readonly channelBinding: string | undefined
  readonly user: string
  readonly password: string | undefined
  readonly database: string
}

/** As for the driver, an option's last value counts. */
export const optionOf = (url: string, name: string) => new URLSearchParams(/\?(.*)/s.exec(url)?.[1]).getAll(name).at(-1)

/** Makes `pg` read `sslmode` as libpq does: `require` then encrypts, and only `verify-ca` and `verify-full` verify. */
export function withLibpqModes(url: string): string {
  if (optionOf(url, 'sslrootcert') === 'system') {
    // `pg` would look for a file of that name. Without one it trusts the well-known authorities.
    const [address, options = ''] = url.split(/\?(.*)/s)
    const others = options.split('&').filter(each => !/^(sslrootcert|sslmode)=/.test(each))
    return withLibpqModes(`${address}?${[...others, 'sslmode=verify-full'].join('&')}`)
  }
  const isMeant = !['no-verify', undefined].includes(optionOf(url, 'sslmode')) && optionOf(url, 'uselibpqcompat') === undefined
  return isMeant ? `${url}&uselibpqcompat=true` : url
}

// Certificates are read again after a minute, since they may have been renewed.
const known = new LRUCache<string, Destination>({ max: 100, ttl: 60_000, memoMethod: read })

/**
 * The monitor connects by `pg`. So `pg` reads the URL and the `PG…` variables here, too, and clients reach the server that
 * the monitor has seen. Throws {@link ConfigurationError}.
 */
export const destinationOf = (url: string): Destination => known.memo(url)

/** Has the certificates that URLs name read again. */
export const forgetDestinations = (): void => known.clear()

function read(url: string): Destination {
  const { Client } = ownDriver()
  try {
    const { host, port, user = '', password, database = user, ssl } = new Client({ connectionString: url })
    const isSocket = host.startsWith('/')
    const options: ConnectionOptions = typeof ssl === 'object' ? ssl : {}
    const tls = { ...options, host, ...(isIP(host) === 0 && { servername: host }), ALPNProtocols: ['postgresql'] }
    return {
      host,
      address: isSocket ? { path: join(host, `.s.PGSQL.${port}`) } : { host: host.replace(/^\[(.*)\]$/, '$1'), port },
      tls: ssl && !isSocket ? { ...tls, secureContext: createSecureContext({ ...tls, key: options.key }) } : undefined,
      isTlsDirect: optionOf(url, 'sslnegotiation') === 'direct',
      channelBinding: optionOf(url, 'channel_binding'),
      user,
      password: password || undefined,
      database,
    }
  } catch (error) {
    // The error of a URL that cannot be parsed may quote it, with its password.
    const reason = error instanceof TypeError || error instanceof URIError ? 'it is not a valid URL' : (error as Error).message
    throw new ConfigurationError(`a server's URL cannot be used: ${reason}`)
  }
}
