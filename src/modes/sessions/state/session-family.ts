import { Requester } from '../../../core/walk/requester.ts'
import { Bookmark } from '../../bookmarks/bookmark.ts'
import { FailedWaits } from './failed-waits.ts'

/** What a session shares with its forks, because they work for one request. No token carries any of it. */
export class SessionFamily {
  readonly requester = new Requester()
  /** For the proxy, which sees no response: whether the session has lasted too long to be a request. */
  isLongLived: (() => boolean) | undefined
  #requestBookmark: Bookmark | undefined
  #failedWaits: FailedWaits | undefined

  /** What Tidemark's choices of servers have shown to the session's HTTP request: see `order/request-order.ts`. */
  get requestBookmark(): Bookmark {
    this.#requestBookmark ??= new Bookmark()
    return this.#requestBookmark
  }

  /** The writes of other regions for which the session has waited in vain. */
  get failedWaits(): FailedWaits {
    this.#failedWaits ??= new FailedWaits()
    return this.#failedWaits
  }

  /** This request runs inside that of `outer`, so their reads keep one order. */
  shareRequestBookmark(outer: SessionFamily): void {
    this.#requestBookmark = outer.requestBookmark
  }

  /** This session reads for `other` in a remote region, so its waits count as those of `other`. */
  shareFailedWaits(other: SessionFamily): void {
    this.#failedWaits = other.failedWaits
  }
}
