/** The servers that have answered at one address: their roles, clocks and backlogs. A balanced address has several. */
import type { Observation, Role } from '../position/timeline.ts'
import { RecentMap } from '../support/recent-map.ts'
import { Backlog, type Progress } from './backlog.ts'
import { ServerClock } from './server-clock.ts'

const MAX_SERVERS = 64
/** A server that has not answered for this long may have left the address. */
const PRESENT_MS = 5_000
/** So many connections may be closed at once, which is enough for a pool. After that, one for each pause. */
const CLOSES_AT_ONCE = 20
const CLOSE_PAUSE_MS = 1_000

export interface KnownServer {
  role: Role
  polledAt: number
  readonly backlog: Backlog
  readonly clock: ServerClock
}

export class KnownServers {
  /** The age of the oldest write that the freshest replica at this address lacks. 0: none, or not known. */
  behindMs = 0
  /** The last `Observation.holdsCommits`. */
  holdsCommits = false
  readonly #byIncarnation: RecentMap<string, KnownServer>
  #closedUntil = Number.NEGATIVE_INFINITY

  constructor(isBalanced: boolean) {
    this.#byIncarnation = new RecentMap(isBalanced ? MAX_SERVERS : 1)
  }

  get(incarnation: string): KnownServer | undefined {
    return this.#byIncarnation.peek(incarnation)
  }

  /** The servers that have answered lately. */
  present(now: number): KnownServer[] {
    return Array.from(this.#byIncarnation.entries(), ([, server]) => server).filter(({ polledAt }) => now - polledAt < PRESENT_MS)
  }

  /** Takes in an answer, unless that server has given a later one. Without `progress`, its backlog stays as it was. */
  note(seen: Observation, progress: readonly Progress[] | undefined): void {
    const { incarnation, role, sentAt } = seen
    const known = this.get(incarnation)
    const server = known ?? { role, polledAt: sentAt, backlog: new Backlog(), clock: new ServerClock() }
    if (sentAt < server.polledAt) return
    server.role = role
    server.polledAt = sentAt
    this.#noteFacts(server, seen)
    if (progress !== undefined) server.backlog.note(seen, progress)

    // As at every address that is not balanced, there is no other server to compare.
    if (known !== undefined && this.#byIncarnation.size === 1) {
      this.behindMs = role === 'replica' ? server.backlog.ageMs : 0
      return
    }

    this.#byIncarnation.set(incarnation, server)
    const ages = this.present(sentAt).flatMap(each => (each.role === 'replica' ? each.backlog.ageMs : []))
    this.behindMs = ages.length === 0 ? 0 : Math.min(...ages)
  }

  /** Takes in what the answer to a read's position query says besides the position. */
  noteFacts(seen: Observation): void {
    const server = this.get(seen.incarnation)
    if (server !== undefined) this.#noteFacts(server, seen)
  }

  #noteFacts({ clock }: KnownServer, seen: Observation): void {
    clock.note(seen)
    this.holdsCommits = seen.holdsCommits ?? this.holdsCommits
  }

  /** Whether one more connection may be closed, so that the balancer chooses anew. It may choose the same server each time. */
  takeClose(now: number): boolean {
    const until = Math.max(this.#closedUntil, now - CLOSES_AT_ONCE * CLOSE_PAUSE_MS) + CLOSE_PAUSE_MS
    if (until <= now) this.#closedUntil = until
    return until <= now
  }
}

/** Whether a connection through a balanced address should lead to another server than this one. */
export function isUnfit(server: KnownServer | undefined, maxLagMs: number): boolean {
  return server !== undefined && (server.role === 'primary' || server.backlog.ageMs > maxLagMs)
}
