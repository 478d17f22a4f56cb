/**
 * Tells the core which servers have answered a client, so that its reads never go backwards (`modes/order/callers.ts`).
 * With commit wait that holds for the whole connection. With `eventual`, it holds within a transaction, and with
 * tokens also within a request (`modes/order/request-order.ts`).
 */
import type { PrimaryReason } from '../../../core/events/primary-reason.ts'
import { type Source, sourceOf } from '../../../core/node/source.ts'
import { Bookmark } from '../../../modes/bookmarks/bookmark.ts'
import { requestBookmarkOf, requestSourceOf } from '../../../modes/order/request-order.ts'
import type { ReadScope } from '../../../modes/scope.ts'
import type { Context } from '../../backend/context.ts'
import { STATUS } from '../../wire/index.ts'
import type { Servers } from './servers.ts'
import type { Tokens } from './tokens.ts'
import type { Transaction } from './transaction.ts'

interface Client {
  readonly context: Context
  readonly servers: Servers
  readonly tokens: Tokens
  readonly transaction: Transaction
}

export class Bookmarks {
  readonly #client: Client
  readonly own = new Bookmark()
  /** Set while the primary's answers may show data: whether the ladder has chosen it, or a statement needs it. */
  #onPrimary: 'chosen' | 'needed' | undefined
  /** The bookmark of the HTTP request that those answers bind. */
  #boundByPrimary: Bookmark | undefined

  constructor(client: Client) {
    this.#client = client
  }

  /** The bookmark that binds a read in this scope. */
  of(scope: ReadScope): Bookmark | undefined {
    if (scope === 'latest') return undefined
    return scope === 'commit-wait' ? this.own : this.#client.transaction.bookmark
  }

  /** A replica's answer is whole. */
  saw(source: Source): void {
    this.#note(source, false, requestBookmarkOf(this.#client.tokens.session))
  }

  #note(source: Source, isNeeded: boolean, ofRequest: Bookmark | undefined): void {
    const { context, transaction } = this.#client
    const { callers } = context.database.executor
    if (ofRequest !== undefined) callers.saw(ofRequest, requestSourceOf(source))
    if (isNeeded) callers.sawPrimary(this.own, source)
    else callers.saw(this.own, source)
    if (transaction.bookmark !== undefined) callers.saw(transaction.bookmark, source)
  }

  /** The primary gets a statement that reads or writes data. */
  expectPrimary(reason: PrimaryReason, isCounted: boolean): void {
    this.#onPrimary = isCounted && reason === 'behind' ? 'chosen' : 'needed'
    this.#boundByPrimary ??= requestBookmarkOf(this.#client.tokens.session, undefined, reason)
  }

  /**
   * The statement of {@link expectPrimary} is a plain cursor, or a join with an unlogged table. Its client gets no position, and
   * has not asked for the primary. So it binds the HTTP request, which may go on to load the rows that its rows refer to.
   */
  expectReplicatedRows(): void {
    this.#boundByPrimary ??= requestBookmarkOf(this.#client.tokens.session)
  }

  /** The primary has sent ReadyForQuery. A transaction that is pinned there counts until its end, which may be a commit. */
  onReady(): void {
    if (this.#onPrimary === undefined) return
    const { servers, transaction } = this.#client
    const primary = servers.primary!
    this.#note(sourceOf(primary.node, primary), this.#onPrimary === 'needed', this.#boundByPrimary)
    const isAnswered = primary.isQuiet && !primary.expected.isOpen
    if (isAnswered && (primary.status === STATUS.idle || transaction.canMove)) this.#onPrimary = this.#boundByPrimary = undefined
  }
}
