/**
 * In a dry run, logs the routes whose commits will be costly once replicas are on. Nothing waits or lags in a dry run, so
 * their latency does not show that yet.
 *
 * - With commit wait, each commit adds the replication lag. That hurts a request with many commits, and a GET with any.
 * - With sessions, a GET that commits keeps its client's next reads on the primary.
 */
import type { OperatorLog } from '../../core/events/operator-log.ts'
import { isTokenless } from '../../core/position/guarantee.ts'
import { RecentMap } from '../../core/support/recent-map.ts'
import type { RequestFacts } from '../sessions/needs/request-needs.ts'
import { routeOf } from '../sessions/needs/route-of.ts'
import type { Session } from '../sessions/session/session.ts'

/** A route is logged at this number of commits in one request, and again whenever the number doubles. */
const MANY_COMMITS = 5
const MAX_ROUTES = 100

/** A GET route is logged only after it has had this many requests. */
const MIN_REQUESTS = 20
const MAX_COUNTED_ROUTES = 1_000
/** A login store commits on every route, and a few lines are enough to show that. */
const MAX_LOGGED_GETS = 10

const WRITE_LESS = 'If that is a "last seen" update or a login store touching its row, write at most once per minute'

export interface FrequentCommitsContext {
  readonly useReplicas?: boolean | undefined
  readonly commitWaitMs?: number | undefined
  readonly log: OperatorLog
}

export class FrequentCommits {
  readonly #context: FrequentCommitsContext
  readonly #commits = new WeakMap<RequestFacts, number>()
  /** The number of commits in each route's last log line. */
  readonly #logged = new Map<string, number>()
  readonly #gets = new RecentMap<string, { requests: number; committing: number }>(MAX_COUNTED_ROUTES)

  constructor(context: FrequentCommitsContext) {
    this.#context = context
  }

  /** Counts one commit that would wait. Work that outlives its request delays no response, so it does not count. */
  count(authors: readonly Session[]): void {
    if (this.#context.useReplicas !== false) return

    for (const request of new Set(authors.map(author => author.needs.request))) {
      if (request === undefined || request.isOver) continue

      const commits = (this.#commits.get(request) ?? 0) + 1
      this.#commits.set(request, commits)
      if (commits >= MANY_COMMITS) this.#log(routeOf(request) ?? 'a route', commits)
    }
  }

  /** Counts a request whose response has ended. Call it before the request is marked as over. */
  countRequest(session: Session, hasWritten: boolean): void {
    const { request } = session.needs
    if (this.#context.useReplicas !== false || request === undefined || request.mayWrite || request.isOver) return

    const route = routeOf(request) ?? 'a route'
    const tally = this.#gets.get(route) ?? { requests: 0, committing: 0 }
    this.#gets.set(route, tally)
    tally.requests++

    const cost = this.#describeCost(session, hasWritten, this.#commits.has(request))
    if (cost === undefined) return
    tally.committing++

    const isFrequent = tally.requests >= MIN_REQUESTS && tally.committing > tally.requests / 2
    if (!isFrequent) return

    this.#context.log.once(
      { kind: 'committing-get', subject: route, max: MAX_LOGGED_GETS },
      `${route} commits on most requests (${tally.committing} of ${tally.requests}). With replicas on, ${cost}`,
    )
  }

  /** What the request's commits will cost, and the remedy. `undefined`: they will cost nothing. */
  #describeCost(session: Session, hasWritten: boolean, wouldWait: boolean): string | undefined {
    if (wouldWait) {
      return `commit wait adds the replication lag to each of these responses, up to about ${this.#context.commitWaitMs} ms. ${WRITE_LESS}, or move the write into db.background.run() and do not await it`
    }

    // A write with a scope holds back only the reads of that scope.
    const holdsAllReads = hasWritten && !isTokenless(session.guarantee) && session.history.marks === undefined
    if (!holdsAllReads) return undefined
    return `each of these commits keeps its client's reads on the primary until a replica has it. ${WRITE_LESS}, move the write into db.background.run(), or give it a scope`
  }

  #log(route: string, commits: number): void {
    const logged = this.#logged.get(route)
    const isDue = logged === undefined ? this.#logged.size < MAX_ROUTES : commits >= 2 * logged
    if (!isDue) return

    this.#logged.set(route, commits)
    this.#context.log.warn(
      `${route} commits at least ${commits} times in one request. With replicas on, commit wait adds the replication lag to each commit, up to about ${this.#context.commitWaitMs} ms. Combine these writes in one transaction`,
    )
  }
}
