/**
 * Asks Patroni which server is the primary. `GET /primary` has status 200 only at the member that holds the leader
 * lock, and at most one member holds it. So Tidemark asks all members at once, and the first such answer counts.
 *
 * The answer has the system id and the start time of the PostgreSQL server. Tidemark finds the node by these two. So
 * Patroni may use other names and addresses than Tidemark's configuration.
 */
import type { Authority, ChosenServer } from '../../../core/cluster/authority.js'
import { ConfigurationError } from '../../../core/support/errors.js'
import { isSameStart, type ServerStart, startOf } from './position-query.js'

/** The part of a member's status that Tidemark reads. */
interface MemberStatus {
  readonly database_system_identifier?: string
  /** `2026-01-31 12:00:00.123456+00:00` */
  readonly postmaster_start_time?: string
}

/**
 * Returns an authority that asks Patroni for the primary. `urls`: the REST APIs of all members. Throws
 * {@link ConfigurationError} when a URL has a user or a password.
 */
export function patroniAuthority(urls: readonly URL[]): Authority {
  if (urls.some(({ username, password }) => username !== '' || password !== '')) {
    throw new ConfigurationError("a URL of authority has a user or a password; Patroni's REST API needs none for reading")
  }
  return {
    name: `Patroni at ${urls.map(({ host }) => host).join(', ')}`,
    async ask(signal) {
      try {
        return await Promise.any(urls.map(url => askMember(url, signal)))
      } catch (error) {
        const reasons = error instanceof AggregateError ? error.errors.map(each => each.message) : [String(error)]
        throw new Error(`no member says that it is the primary: ${reasons.join('; ')}`)
      }
    },
  }
}

/** Asks one member whether it is the primary. Rejects if it is not, or does not answer. */
async function askMember(url: URL, signal: AbortSignal): Promise<ChosenServer> {
  const { host } = url
  const path = `${url.pathname.replace(/\/$/, '')}/primary`
  const response = await fetch(new URL(path, url), { signal }).catch(error => {
    throw new Error(`${host} does not answer (${error.cause?.code ?? error.cause?.message ?? error.message})`)
  })
  if (!response.ok) {
    // Patroni logs an error when its answer is not read to the end.
    await response.text()
    throw new Error(`${host} is not (status ${response.status})`)
  }
  const server = serverOf((await response.json().catch(() => ({}))) as MemberStatus)
  if (server === undefined) {
    throw new Error(`${host} does not tell which server it runs: it is not Patroni, or too old, or PostgreSQL is not running yet`)
  }
  return {
    name: `the server of ${host}`,
    isAt: ({ incarnation }) => incarnation !== undefined && isSameStart(startOf(incarnation), server),
  }
}

const TIME = /^(?<seconds>\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d)(?<fraction>\.\d+)?(?<zone>[+-]\d\d:\d\d)$/

function serverOf(status: MemberStatus | null): ServerStart | undefined {
  const system = status?.database_system_identifier
  const time = TIME.exec(String(status?.postmaster_start_time))?.groups
  if (system === undefined || time === undefined) return undefined
  const seconds = Date.parse(`${time.seconds!.replace(' ', 'T')}${time.zone}`) / 1_000
  return { system: String(system), startedAt: seconds + Number(time.fraction ?? 0) }
}
