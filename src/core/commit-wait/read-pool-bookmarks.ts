/**
 * Outside an HTTP request, the read pool never goes back in time, just as a plain pool on one replica does not.
 *
 * **The race.** A poller asks one replica where its batch ends, fetches the batch from another that is further behind, and
 * keeps the end as its cursor. It has skipped the missing rows for good.
 *
 * **The rule** is that of a request (`read/request-order.ts`). Nothing tells one job from another, and an ORM checks out a
 * client for each statement. So all reads without a session share one bookmark, and stay on one replica while it can serve them.
 * Each bookmark starts on a random replica, which spreads processes and sessions.
 */
import type { Node } from '../node/node.js'
import { isReadable } from '../routing/pick-replica.js'
import { Bookmark } from '../session/bookmark.js'
import type { CommitWaitContext } from './context.js'

/** A bookmark that no response ends, so it must find its way back from the primary under any traffic. */
export class LastingBookmark extends Bookmark {
  /** Before this time, a wait for a replica must be short. */
  longWaitsFrom = Number.NEGATIVE_INFINITY
}

export class ReadPoolBookmarks {
  readonly #context: CommitWaitContext
  readonly #withoutSession = new LastingBookmark()
  readonly #ofSessions = new WeakMap<Bookmark, LastingBookmark>()

  constructor(context: CommitWaitContext) {
    this.#context = context
  }

  /** `ofSession`: the bookmark that a session shares with its forks. */
  of(ofSession?: Bookmark): LastingBookmark {
    const bookmark = ofSession === undefined ? this.#withoutSession : (this.#ofSessions.get(ofSession) ?? this.#add(ofSession))
    bookmark.replica ??= this.#randomReplica()
    return bookmark
  }

  #add(ofSession: Bookmark): LastingBookmark {
    const bookmark = new LastingBookmark()
    this.#ofSessions.set(ofSession, bookmark)
    return bookmark
  }

  /** Each replica's chance is proportional to its weight. */
  #randomReplica(): Node | undefined {
    const { cluster, clock } = this.#context
    const replicas = cluster.nodes.filter(node => isReadable(node, undefined))

    let rest = clock.random() * replicas.reduce((sum, { weight }) => sum + weight, 0)
    for (const replica of replicas) {
      rest -= replica.weight
      if (rest < 0) return replica
    }
    return undefined
  }
}
