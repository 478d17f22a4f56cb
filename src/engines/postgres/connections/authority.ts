/**
 * Reads the option `authority`: the system outside of Tidemark that chooses the primary, such as Patroni. Asks that
 * system which server is the primary. `core/cluster/authority.ts` says how Tidemark uses the answer.
 */
import type pg from 'pg'
import { type Authority, authorityLimitMs } from '../../../core/cluster/authority.ts'
import { describeValue } from '../../../core/support/describe-value.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { functionAuthority } from '../../sql/config/function-authority.ts'
import { DEFAULTS, type TidemarkConfig } from '../config.ts'
import { checkTls } from '../driver/config/check-tls.ts'
import { destinationOf } from '../driver/config/client-config.ts'
import type { Driver } from '../driver/driver.ts'
import { codeOf } from '../driver/driver-errors.ts'
import { onOwnConnection } from '../driver/own/own-connection.ts'
import { clientConfigOf } from '../node-specs.ts'
import { CHECK_QUERY } from '../server/internal-queries.ts'
import { patroniAuthority } from '../server/patroni/patroni-authority.ts'
import { PLAIN_CHECK, SYSTEM } from '../server/plain-queries.ts'
import { type CheckRow, isSameStart, type ServerStart, startOf } from '../server/position-query.ts'
import { splitList, splitUrls } from '../split-urls.ts'
import { REFUSALS } from './identify/identifier.ts'

const HTTP = /^https?:/i

const EXPECTED =
  "expected 'postgres://…' (an address that always leads to the primary), ['http://…'] (Patroni's REST API), a client configuration or a function"

/**
 * Converts the option `authority` into an object that answers "which server is the primary?". Returns `undefined` if
 * the option is not set. Throws {@link ConfigurationError} when its value is of no allowed kind.
 */
export function authorityOf(config: TidemarkConfig, driver: Driver, clock: Clock): Authority | undefined {
  const { authority } = config
  if (authority === undefined) return undefined
  if (typeof authority === 'function') return functionAuthority(authority)

  if (typeof authority === 'string' || Array.isArray(authority)) {
    const urls = authorityUrls(authority)
    if (HTTP.test(urls[0]!))
      return patroniAuthority(
        urls.map(url => new URL(url)),
        clock,
      )
    return addressAuthority({ connectionString: urls[0]! }, config, driver, clock)
  }

  // Without a host the driver would connect to the local server.
  const own = authority as pg.ClientConfig | null
  if (typeof own?.host !== 'string' && typeof own?.connectionString !== 'string') {
    throw new ConfigurationError(`authority is ${describeValue(authority)} without a host; ${EXPECTED}`)
  }

  return addressAuthority(own, config, driver, clock)
}

/**
 * Parses the URLs in the option `authority`: one `postgres://` URL, or one or more `http://` URLs. Throws
 * {@link ConfigurationError} for anything else.
 */
export function authorityUrls(authority: string | readonly string[]): readonly string[] {
  const urls = [authority]
    .flat()
    .flatMap(each => (typeof each === 'string' ? splitList(each) : [each]))
    .flatMap(checkedUrls)
  if (urls.length === 0) throw new ConfigurationError(`authority is an empty list; ${EXPECTED}`)
  if (urls.length > 1 && !urls.every(url => HTTP.test(url))) {
    throw new ConfigurationError(
      "authority lists several URLs, and not all are http://; only Patroni's REST API may have several",
    )
  }
  return urls
}

/** Checks a URL, and splits its list of hosts. The error messages never quote the URL, since it may hold a password. */
function checkedUrls(url: unknown): readonly string[] {
  const unreadable = new ConfigurationError(`an authority URL cannot be parsed; ${EXPECTED}`)
  if (typeof url !== 'string') throw unreadable
  if (HTTP.test(url) && URL.canParse(url)) return [url]
  try {
    return splitUrls(url)
  } catch {
    throw URL.canParse(url)
      ? new ConfigurationError(`an authority URL begins with ${new URL(url).protocol}//; ${EXPECTED}`)
      : unreadable
  }
}

/**
 * Returns an authority for an address that always leads to the primary. It asks the server there for its identity,
 * each time on a new connection. An open connection would stay with the old server after a failover.
 *
 * The identity is a system id and a start time, not an address. So the configuration may list the same server under
 * another address.
 */
function addressAuthority(own: pg.ClientConfig, config: TidemarkConfig, driver: Driver, clock: Clock): Authority {
  const clientConfig = clientConfigOf(own, config)
  const name = destinationOf(clientConfig, driver).address
  checkTls(clientConfig, driver)
  const timeoutMs = authorityLimitMs(config.pollTimeoutMs ?? DEFAULTS.pollTimeoutMs)

  // See `identifier.ts`. Each refused internal query would leave an error in the server's log.
  let hasRefused = false
  const internalQuery = async (client: pg.Client) => {
    try {
      if (!hasRefused) return await client.query<CheckRow>({ ...CHECK_QUERY })
    } catch (error) {
      if (!REFUSALS.has(codeOf(error))) throw error
      hasRefused = true
    }
    return client.query<CheckRow>({ ...PLAIN_CHECK })
  }

  return {
    name,
    async ask(signal) {
      const { rows } = await onOwnConnection(driver, clientConfig, timeoutMs, clock, internalQuery, { signal })
      const server = startOf(rows[0]!.incarnation)
      return {
        name: `the server behind ${name}`,
        isAt: ({ incarnation }) => incarnation !== undefined && isSameServer(startOf(incarnation), server),
      }
    },
  }
}

/** A server may refuse its system identifier to one user and tell it to another. Then the start alone identifies it. */
function isSameServer(one: ServerStart, other: ServerStart): boolean {
  return isSameStart(one, one.system === SYSTEM || other.system === SYSTEM ? { ...other, system: one.system } : other)
}
