/**
 * Asks Patroni which server is the primary. `GET /primary` has status 200 only at the member that holds the leader
 * lock, and at most one member holds it. So Tidemark asks the members at once, and the first such answer counts.
 *
 * The answer has the system id and the start time of the PostgreSQL server. Tidemark finds the node by these two. So
 * Patroni may use other names and addresses than Tidemark's configuration.
 *
 * **Members come and go.** The leader's `GET /cluster` lists them, and Tidemark keeps that list. If no configured member
 * leads, it asks the listed ones, and gets a new list from each member that answers. So it finds a leader that has just
 * joined, and goes on after every configured member was replaced.
 *
 * A learned address may pass to another cluster, as that of a pod does. That cluster's leader would depose our primary.
 * So a learned member counts only while it is in the same cluster as the member that has listed it.
 */
import { setMaxListeners } from 'node:events'
import type { Authority, ChosenServer } from '../../../../core/cluster/authority.ts'
import { ConfigurationError } from '../../../../core/support/errors.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { settleWithin } from '../../../../core/time/settle-within.ts'
import { isSameStart, startOf } from '../position-query.ts'
import { type MemberStatus, membersOf, rootOf, statusOf } from './patroni-member.ts'

/** How long a silent member may delay the search among the learned members. */
const HEAD_START_MS = 200
/** Patroni reads each list of members from its store, such as etcd. So while there is a leader, a list is kept this long. */
const LIST_KEPT_MS = 60_000

interface Member {
  readonly url: URL
  /** The cluster that a learned member must be in. */
  readonly cluster?: string
}

/** What the queries know of the members. Each query brings it up to date. */
interface Roster {
  readonly configured: readonly Member[]
  learned: readonly Member[]
  learnedAt: number
  leader?: Member
}

/**
 * Returns an authority that asks Patroni for the primary. `urls`: the REST APIs of some or all members. Throws
 * {@link ConfigurationError} when a URL has a user or a password.
 */
export function patroniAuthority(urls: readonly URL[], clock: Clock): Authority {
  if (urls.some(({ username, password }) => username !== '' || password !== '')) {
    throw new ConfigurationError("an authority URL has a user or a password; Patroni's REST API needs none for reading")
  }
  const roster: Roster = { configured: urls.map(url => ({ url })), learned: [], learnedAt: Number.NEGATIVE_INFINITY }
  return {
    name: `Patroni at ${urls.map(({ host }) => host).join(', ')}`,
    ask: signal => new Promise((resolve, reject) => new LeaderSearch(roster, clock, signal, resolve).run().catch(reject)),
  }
}

/** One query. It asks each member at most once. */
class LeaderSearch {
  readonly #roster: Roster
  readonly #clock: Clock
  readonly #signal: AbortSignal
  readonly #onFound: (server: ChosenServer) => void
  readonly #queried = new Set<string>()
  readonly #reasons: string[] = []
  #isFound = false

  constructor(roster: Roster, clock: Clock, signal: AbortSignal, onFound: (server: ChosenServer) => void) {
    this.#roster = roster
    this.#clock = clock
    this.#signal = signal
    this.#onFound = onFound
    // Each request listens, and Node warns of more than ten listeners.
    setMaxListeners(Number.MAX_SAFE_INTEGER, signal)
  }

  /** Rejects when all members have answered or failed, and none leads. */
  async run(): Promise<void> {
    const { configured, leader, learned } = this.#roster
    const first = this.#queryAll([...configured, ...(leader ? [leader] : [])])
    await settleWithin(this.#clock, HEAD_START_MS, () => Promise.all(first), { keepAlive: false })
    const queryItsMembers = async (answer: Promise<MemberStatus | undefined>) => {
      const status = await answer
      if (status !== undefined && !this.#isFound) await Promise.all(this.#queryAll(await this.#learnFrom(status)))
    }
    await Promise.all([...first, ...this.#queryAll(learned)].map(queryItsMembers))
    if (!this.#isFound) throw new Error(`no member says that it is the primary: ${this.#reasons.sort().join('; ')}`)
  }

  #queryAll(members: readonly Member[]): Promise<MemberStatus | undefined>[] {
    return members.map(async member => {
      if (this.#isFound || this.#queried.has(rootOf(member.url))) return undefined
      this.#queried.add(rootOf(member.url))
      return this.#query(member).catch(error => void this.#reasons.push(`${member.url.host} ${error.message}`))
    })
  }

  async #query(member: Member): Promise<MemberStatus> {
    const status = await statusOf(member.url, this.#signal)
    const { primary, cluster } = status
    if (member.cluster !== undefined && member.cluster !== cluster) throw new Error('runs no server of this cluster')

    if (typeof primary === 'string') this.#reasons.push(`${member.url.host} ${primary}`)
    else if (!this.#isFound) {
      this.#isFound = true
      this.#roster.leader = member
      this.#onFound({
        name: `the server of ${member.url.host}`,
        isAt: ({ incarnation }) => incarnation !== undefined && isSameStart(startOf(incarnation), primary),
      })
      if (this.#clock.now() - this.#roster.learnedAt > LIST_KEPT_MS) void this.#learnFrom(status)
    }

    return status
  }

  /** Never rejects. */
  async #learnFrom(status: MemberStatus): Promise<readonly Member[]> {
    const { cluster } = status
    if (cluster === undefined) return []
    const members = (await membersOf(status, this.#signal)).map(url => ({ url, cluster }))
    if (members.length > 0) {
      this.#roster.learned = members
      this.#roster.learnedAt = this.#clock.now()
    }
    return members
  }
}
