/**
 * In a dry run, logs the routes whose requests commit many times. No commit waits in a dry run, so their latency does not
 * show yet that each commit will add the replication lag.
 */
import type { RequestFacts } from '../session/request-needs.js'
import { routeOf } from '../session/route-of.js'
import type { Session } from '../session/session.js'

/** A route is logged at this number of commits in one request, and again whenever the number doubles. */
const MANY_COMMITS = 5
const MAX_ROUTES = 100

export interface FrequentCommitsContext {
  readonly useReplicas?: boolean | undefined
  warn(message: string): void
}

export class FrequentCommits {
  readonly #context: FrequentCommitsContext
  readonly #boundMs: number
  readonly #commits = new WeakMap<RequestFacts, number>()
  /** The number of commits in each route's last line. */
  readonly #logged = new Map<string, number>()

  constructor(context: FrequentCommitsContext, boundMs: number) {
    this.#context = context
    this.#boundMs = boundMs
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

  #log(route: string, commits: number): void {
    const logged = this.#logged.get(route)
    const isDue = logged === undefined ? this.#logged.size < MAX_ROUTES : commits >= 2 * logged
    if (!isDue) return

    this.#logged.set(route, commits)
    this.#context.warn(
      `${route} commits at least ${commits} times in one request. With replicas on, commit wait adds the replication lag to each commit, up to about ${this.#boundMs} ms. Combine these writes in one transaction`,
    )
  }
}
