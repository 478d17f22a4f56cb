/** Keeps what the application and the request ask of a session. `request-needs.ts` says what follows for a read. */

import { type Guarantee, isTokenless } from '../../../core/position/guarantee.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import { ConfigurationError } from '../../../core/support/errors.ts'
import type { RequestFacts, SessionFacts } from '../needs/request-needs.ts'
import type { SessionOptions } from '../needs/session-options.ts'
import type { SharedBySessions } from './shared-by-sessions.ts'

const NO_COMMIT_WAIT =
  "session(): the guarantee 'commit-wait' holds only if writes wait. Set the commitWaitMs option of tidemark() in every process"

type Context = Pick<SharedBySessions<never>, 'guarantee' | 'hasCommitWait' | 'hasRegions' | 'keepsTokens' | 'missSecret'>

export class SessionNeeds {
  /** Forks share it. */
  readonly request: RequestFacts | undefined
  guarantee: Guarantee = 'read-your-writes'
  chosen: SessionFacts['chosen']
  /** A later mount of the middleware may replace it. */
  ladder: Ladder | undefined
  /**
   * Whether the client's reads rely on tokens. With `latest` and commit wait, only writes in other regions do. It stays
   * true if this request turns to `latest`: the client's next request may not.
   */
  usesTokens = false
  /** False if no read depends on the session's writes, so that a single statement need not query its position. */
  recordsWrites = true
  /** Whether `db.withOptions()` has let some reads rely on the client's tokens, whatever the request's method. */
  hasOptedIn = false
  #writeBacks = 0
  readonly #context: Context

  constructor(context: Context, { guarantee, ladder, quiet, request }: SessionOptions, origin: SessionNeeds | undefined) {
    this.#context = context
    this.ladder = ladder
    this.request = origin === undefined ? request : origin.request
    // Tidemark's own sessions read back their own writes, and need no more.
    const inherited = quiet && isTokenless(context.guarantee) ? undefined : context.guarantee
    this.choose(guarantee ?? inherited ?? this.guarantee, origin === undefined ? guarantee && 'in-request' : origin.chosen, quiet)
  }

  /** Whether the request's method may write, whatever guarantee its route names. */
  get mayWrite(): boolean {
    return this.request?.mayWrite === true
  }

  /** The guarantee of sessions that name none. */
  get defaultGuarantee(): Guarantee | undefined {
    return this.#context.guarantee
  }

  /** Whether the client's next request is expected to rely on a token. A route with `latest` may lead to one without it. */
  get nextRequestUsesTokens(): boolean {
    return (
      this.#context.keepsTokens === true || !isTokenless(this.guarantee === 'latest' ? this.defaultGuarantee : this.guarantee)
    )
  }

  /** Whether the client's token must cover every write, for this session's own guarantee or for that of another process. */
  get issuesTokens(): boolean {
    return this.usesTokens || this.#context.keepsTokens === true
  }

  get writesBack(): boolean {
    return this.#writeBacks > 0
  }

  /** Until {@link endWriteBack}, reads run on the primary with any guarantee, because code may write back what it reads. */
  beginWriteBack(): void {
    this.#writeBacks++
  }

  endWriteBack(): void {
    this.#writeBacks--
  }

  choose(guarantee: Guarantee, chosen: SessionFacts['chosen'], quiet = false): void {
    const { hasCommitWait, hasRegions, missSecret } = this.#context
    if (guarantee === 'commit-wait' && hasCommitWait !== true) throw new ConfigurationError(NO_COMMIT_WAIT)
    this.usesTokens ||= !isTokenless(guarantee) || hasRegions === true
    if (this.usesTokens && !quiet) missSecret?.()
    this.guarantee = guarantee
    this.chosen = chosen
  }
}
