/** Who a session acts for: a user, or a visitor who is known only by an address. */
import type { Caller } from '../../../core/fairness/fair-queue.ts'
import type { Author } from '../../session-cache/session-cache.ts'
import type { SessionOptions } from '../needs/session-options.ts'

export class Identity {
  readonly #address: SessionOptions['address']
  #user: string | undefined
  #author: Author
  /** The caller while the user is not known. A framework may take long to find the address. */
  #visitor: Caller | undefined

  constructor(user: string | undefined, address: SessionOptions['address'], author = authorOf(user)) {
    this.#user = user
    this.#address = address
    this.#author = author
  }

  /** A copy that shares the cached values of an anonymous author, and may be identified on its own. */
  fork(): Identity {
    return new Identity(this.#user, this.#address, this.#author)
  }

  get user(): string | undefined {
    return this.#user
  }

  /** Whose cached values the session may use: its user's. Without a user, its own and those of its forks. */
  get author(): Author {
    return this.#author
  }

  /** Whom fair queueing counts the session's work against: the user, the request's address, or the session itself. */
  get caller(): Caller {
    if (this.#user !== undefined) return this.#author
    if (this.#visitor !== undefined) return this.#visitor

    const address = typeof this.#address === 'function' ? this.#address() : this.#address
    this.#visitor = address === undefined ? this.#author : `address ${address}`
    return this.#visitor
  }

  setUser(user: string): void {
    this.#user = user
    this.#author = authorOf(user)
  }
}

function authorOf(user: string | undefined): Author {
  return user === undefined ? {} : `user ${user}`
}
