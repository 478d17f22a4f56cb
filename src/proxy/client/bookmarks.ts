/**
 * Tells the core which servers have answered a client, so that its reads never go backwards (`core/commit-wait/callers.ts`).
 * With commit wait that holds for the whole connection. With tokens and `eventual`, it holds within a transaction.
 */
import type { ReadScope } from '../../core/execution/execution-context.js'
import { Bookmark, type Source, sourceOf } from '../../core/session/bookmark.js'
import type { Context } from '../backend/context.js'
import { STATUS } from '../wire/index.js'
import type { Servers } from './servers.js'
import type { Transaction } from './transaction.js'

interface Client {
  readonly context: Context
  readonly servers: Servers
  readonly transaction: Transaction
}

export class Bookmarks {
  readonly #client: Client
  readonly own = new Bookmark()
  /** Set while the primary's answers may show data: whether the ladder has chosen it, or a statement needs it. */
  #onPrimary: 'chosen' | 'needed' | undefined

  constructor(client: Client) {
    this.#client = client
  }

  /** The bookmark that binds a read in this scope. */
  of(scope: ReadScope): Bookmark | undefined {
    if (scope === 'latest') return undefined
    return scope === 'commit-wait' ? this.own : this.#client.transaction.bookmark
  }

  /** A server's answer is whole. */
  saw(source: Source, isNeeded = false): void {
    const { context, transaction } = this.#client
    const { callers } = context.database.executor
    if (isNeeded) callers.sawPrimary(this.own, source)
    else callers.saw(this.own, source)
    if (transaction.bookmark !== undefined) callers.saw(transaction.bookmark, source)
  }

  /** The primary gets a statement that reads or writes data. */
  expectPrimary(isChosen: boolean): void {
    this.#onPrimary = isChosen ? 'chosen' : 'needed'
  }

  /** The primary has sent ReadyForQuery. A transaction that is pinned there counts until its end, which may be a commit. */
  onReady(): void {
    if (this.#onPrimary === undefined) return
    const { servers, transaction } = this.#client
    const primary = servers.primary!
    this.saw(sourceOf(primary.node, primary), this.#onPrimary === 'needed')
    const isAnswered = primary.isQuiet && !primary.expected.isOpen
    if (isAnswered && (primary.status === STATUS.idle || transaction.canMove)) this.#onPrimary = undefined
  }
}
