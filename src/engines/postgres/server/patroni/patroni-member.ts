/** Asks the REST API of one member of a Patroni cluster. */
import type { ServerStart } from '../position-query.ts'

/** The parts of Patroni's answers that Tidemark reads. */
interface Body {
  /** Before Patroni 4, the primary has `master`. */
  readonly role?: string
  readonly database_system_identifier?: string
  /** `2026-01-31 12:00:00.123456+00:00` */
  readonly postmaster_start_time?: string
  readonly patroni?: { readonly scope?: string }
  readonly members?: readonly ({ readonly api_url?: string } | null)[]
}

export interface MemberStatus {
  /** The URL under which the API has answered, without a slash at its end. */
  readonly root: string
  /** The name and the system identifier of the member's cluster. `undefined`: it does not tell them. */
  readonly cluster: string | undefined
  /** The member's server if that is the primary. Otherwise the reason, as the rest of a sentence about the member. */
  readonly primary: ServerStart | string
}

/** A longer list is no cluster of Patroni, and each entry would cost a request. */
const MAX_MEMBERS = 100

/**
 * Patroni publishes a member's URL with the path `/patroni`, and routes by the first part of a path. So every member answers
 * `/patroni/primary` with 200, also a writable one without the leader lock. That path must go.
 */
export const rootOf = (url: URL): string => url.origin + url.pathname.replace(/(\/patroni)?\/*$/, '')

/** Rejects if the member does not answer. */
export async function statusOf(url: URL, signal: AbortSignal, root = rootOf(url)): Promise<MemberStatus> {
  const { status, body } = await get(`${root}/primary`, signal)
  const system = body.database_system_identifier
  const asGiven = url.origin + url.pathname.replace(/\/+$/, '')
  // Another program has answered, so `/patroni` is the prefix under which a gateway serves the API.
  if (root !== asGiven && status < 500 && (body.role ?? system) === undefined) return statusOf(url, signal, asGiven)
  return { root, cluster: system && `${body.patroni?.scope} ${system}`, primary: primaryOf(status, body) }
}

/** The APIs of all members, without those that would give up TLS. Empty if the member does not list them. Never rejects. */
export async function membersOf({ root }: MemberStatus, signal: AbortSignal): Promise<URL[]> {
  const members = (await get(`${root}/cluster`, signal).catch(() => undefined))?.body.members
  return (Array.isArray(members) ? members.slice(0, MAX_MEMBERS) : [])
    .map(member => String(member?.api_url))
    .flatMap(text => (URL.canParse(text) ? [new URL(text)] : []))
    .filter(({ protocol }) => protocol === 'https:' || root.startsWith(protocol))
}

async function get(url: string, signal: AbortSignal): Promise<{ status: number; body: Body }> {
  const response = await fetch(url, { signal }).catch(error => {
    throw new Error(`does not answer (${error.cause?.code ?? error.cause?.message ?? error.message})`)
  })
  // Patroni logs an error when its answer is not read to the end.
  return { status: response.status, body: ((await response.json().catch(() => null)) as Body | null) ?? {} }
}

/** Status 200 proves the leader lock. A member takes the lock before its server is promoted, so the role counts, too. */
function primaryOf(status: number, body: Body): MemberStatus['primary'] {
  if (status !== 200) return `is not (status ${status})`
  if (![undefined, 'primary', 'master'].includes(body.role)) return `is not (role ${JSON.stringify(body.role)})`
  return serverOf(body) ?? 'does not report which server it runs: it is not Patroni, or too old, or PostgreSQL is not running yet'
}

const TIME = /^(?<seconds>\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d)(?<fraction>\.\d+)?(?<zone>[+-]\d\d:\d\d)$/

function serverOf(body: Body): ServerStart | undefined {
  const system = body.database_system_identifier
  const time = TIME.exec(String(body.postmaster_start_time))?.groups
  if (system === undefined || time === undefined) return undefined
  const seconds = Date.parse(`${time.seconds!.replace(' ', 'T')}${time.zone}`) / 1_000
  return { system: String(system), startedAt: seconds + Number(time.fraction ?? 0) }
}
