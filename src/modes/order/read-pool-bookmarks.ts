/**
 * Outside the middleware's requests, the read pool never goes back in time, just as a plain pool on one replica does not.
 *
 * **The race.** A poller asks one replica where its batch ends, fetches the batch from another that is further behind, and
 * keeps the end as its cursor. It has skipped the missing rows for good.
 *
 * **The rule** is that of a request (`order/request-order.ts`). Nothing tells one job from another, and an ORM checks out a
 * client for each statement. So all reads without a session share one bookmark, and stay on one replica while it can serve them.
 *
 * **A statement that only the primary can run** is not noted there. One job's volatile function would otherwise make all jobs
 * wait for the replica's lag, or send them to the primary. A job that relies on such a statement's rows needs a session.
 *
 * **A request without the middleware** has no session either, but gets a bookmark of its own. Otherwise one replica would serve
 * all requests of the process, and all of them would wait whenever one read has moved to the primary.
 *
 * **Spreading the load.** Each bookmark ranks the replicas at random, and returns to a better one once that has caught up.
 * Otherwise a rolling restart of the replicas would leave all processes on one of them for good. An ORM with several replicas
 * has a plain pool for each, and no order between them. So each of its choices has a bookmark, in which that replica ranks first.
 */
import type { Node } from '../../core/node/node.ts'
import { isReadable, isTooOld } from '../../core/routing/pick-replica.ts'
import { Bookmark } from '../bookmarks/bookmark.ts'
import type { CommitWaitContext } from '../commit-wait/context.ts'

const REVIEW_EVERY_MS = 5_000
/** After a return, reads wait for about the replica's lag. */
const MAX_LAG_TO_RETURN_MS = 500

/** A bookmark that no response ends, so it must find its way back from the primary under any traffic. */
export class LastingBookmark extends Bookmark {
  /** Before this time, a wait for a replica must be short. */
  longWaitsFrom = Number.NEGATIVE_INFINITY
  /** The replica with the lowest rank is the best. */
  readonly ranks = new WeakMap<Node, number>()
  /** When to look for a better replica. */
  reviewAt = Number.NEGATIVE_INFINITY
}

export class ReadPoolBookmarks {
  readonly #context: CommitWaitContext
  readonly #withoutSession = new LastingBookmark()
  readonly #ofChoices = new WeakMap<Node, LastingBookmark>()
  readonly #ofSessions = new WeakMap<Bookmark, LastingBookmark>()
  readonly #ofRequests = new WeakMap<object, LastingBookmark>()

  constructor(context: CommitWaitContext) {
    this.#context = context
  }

  /** For the reads without a session. `chosen`: the replica that an ORM would have used. */
  shared(chosen: Node | undefined): LastingBookmark {
    if (chosen === undefined) return this.#reviewed(this.#ofRequest() ?? this.#withoutSession)

    const bookmark = bookmarkIn(this.#ofChoices, chosen)
    bookmark.ranks.set(chosen, Number.NEGATIVE_INFINITY)
    return this.#reviewed(bookmark)
  }

  /** As {@link shared}, but `undefined` if other jobs or requests use that bookmark too. */
  unshared(chosen: Node | undefined): LastingBookmark | undefined {
    return chosen === undefined ? this.#ofRequest() : undefined
  }

  /** `ofSession`: the bookmark that a session shares with its forks. */
  of(ofSession: Bookmark): LastingBookmark {
    return this.#reviewed(bookmarkIn(this.#ofSessions, ofSession))
  }

  #ofRequest(): LastingBookmark | undefined {
    const request = this.#context.router.requests.current()
    if (request === undefined) return undefined

    // A request knows of no other's wait in vain, so each one would repeat the long wait.
    const bookmark = bookmarkIn(this.#ofRequests, request)
    bookmark.longWaitsFrom = Number.POSITIVE_INFINITY
    return bookmark
  }

  #reviewed(bookmark: LastingBookmark): LastingBookmark {
    const { cluster, clock } = this.#context
    const current = bookmark.replica
    if (current !== undefined && clock.now() < bookmark.reviewAt) return bookmark

    bookmark.reviewAt = clock.now() + REVIEW_EVERY_MS
    for (const node of cluster.nodes) {
      if (!isReadable(node, undefined) || (current !== undefined && !this.#mayMove(current, node))) continue
      const best = bookmark.replica
      if (best === undefined || this.#rankOf(node, bookmark) < this.#rankOf(best, bookmark)) bookmark.replica = node
    }
    return bookmark
  }

  /** Whether the router would follow that preference, and the reads would not wait long. */
  #mayMove(from: Node, to: Node): boolean {
    const { cluster } = this.#context
    const isAsNear = cluster.region === undefined || to.region === from.region
    return isAsNear && !to.balanced && !cluster.unfitFor(true).has(to) && !isTooOld(to, MAX_LAG_TO_RETURN_MS, cluster)
  }

  /** Ranks are exponentially distributed, so a replica's chance of the lowest is proportional to its weight. */
  #rankOf(node: Node, { ranks }: LastingBookmark): number {
    const rank = ranks.get(node) ?? -Math.log(1 - this.#context.clock.random()) / node.weight
    ranks.set(node, rank)
    return rank
  }
}

function bookmarkIn<K extends object>(bookmarks: WeakMap<K, LastingBookmark>, key: K): LastingBookmark {
  const bookmark = bookmarks.get(key) ?? new LastingBookmark()
  bookmarks.set(key, bookmark)
  return bookmark
}
