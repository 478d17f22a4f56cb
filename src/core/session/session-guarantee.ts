/** Keeps a session's guarantee, and applies the precautions of its request (`request-needs.ts`). */
import type { Precaution } from '../events/primary-reason.js'
import { ConfigurationError } from '../support/errors.js'
import { GUARANTEE } from '../support/kinds.js'
import { checkOptions } from '../support/options.js'
import { type Guarantee, isTokenless, type TokenlessGuarantee } from '../token/history.js'
import { lacksToken, precautionFor, type RequestFacts, type SessionFacts } from './request-needs.js'
import { ServedReads } from './served-reads.js'
import type { SessionOptions } from './session-options.js'
import type { SharedBySessions } from './shared-by-sessions.js'

const NO_COMMIT_WAIT =
  "session(): the guarantee 'commit-wait' holds only if writes wait. Give the database the option commitWaitMs, in every process"

type Context = Pick<SharedBySessions<never>, 'guarantee' | 'hasCommitWait' | 'hasRegions' | 'missSecret'>

export abstract class SessionGuarantee extends ServedReads {
  /** What the application has asked for. The middleware may give a read more: the read's outcome tells. */
  readonly guarantee: Guarantee
  /** @internal See {@link SessionFacts}. */
  chosen: SessionFacts['chosen']
  /** @internal */
  abstract readonly hasUser: boolean
  /** @internal */
  abstract readonly hasToken: boolean
  /** @internal */
  abstract readonly isStored: boolean
  /**
   * @internal Whether the client's reads rely on tokens. With `latest` and commit wait, only writes in other regions do.
   * It stays true if this request turns to `latest`: the client's next request may not.
   */
  protected needsTokens = false
  readonly #context: Context
  /** Forks share it. */
  readonly #request: RequestFacts | undefined

  /** @internal */
  constructor(context: Context, { guarantee, quiet, request }: SessionOptions, origin: SessionGuarantee | undefined) {
    super()
    this.#context = context
    this.#request = origin === undefined ? request : origin.#request
    this.chosen = origin === undefined ? guarantee && 'in-request' : origin.chosen
    // Tidemark's own sessions read back their own writes, and need no more.
    const inherited = quiet && isTokenless(context.guarantee) ? undefined : context.guarantee
    this.guarantee = guarantee ?? inherited ?? 'read-your-writes'
    this.#check(this.guarantee, quiet)
  }

  /**
   * Sets the guarantee of the reads that begin from now on. `read-your-writes` keeps a POST that only reads on replicas.
   * `latest` protects a GET that writes. A session that outlives its request reads `latest`, unless this is called after
   * the request has ended.
   *
   * Throws {@link ConfigurationError} for an unknown guarantee, and for `commit-wait` if the database's writes do not wait.
   */
  setGuarantee(guarantee: Guarantee): void {
    checkOptions('setGuarantee()', { guarantee }, { guarantee: GUARANTEE }, 'guarantee')
    this.choose(guarantee, this.#request?.isOver ? 'after-request' : 'in-request')
  }

  /** @internal */
  choose(guarantee: Guarantee, chosen: SessionFacts['chosen']): void {
    this.#check(guarantee)
    // `guarantee` is read-only for applications.
    Object.assign(this, { guarantee, chosen })
    if (!isTokenless(guarantee) && this.onlyLacksToken && !this.history.uncertain) this.doubt()
  }

  /** @internal Why a read that begins now must see more than the session's tokens. */
  get precaution(): Precaution | undefined {
    return this.#request && precautionFor(this.#request, this)
  }

  /** @internal The guarantee of a read that begins now, if it holds for the writes of all users. */
  get tokenless(): TokenlessGuarantee | undefined {
    if (this.history.lateUntil !== undefined) return 'latest'
    if (isTokenless(this.guarantee)) return this.guarantee
    const { precaution } = this
    return precaution === undefined || precaution === 'no-token' ? undefined : 'latest'
  }

  /** @internal Whether the precaution demands more than the application has, by its options `guarantee` and `user`. */
  get exceedsAsked(): boolean {
    const { precaution } = this
    return precaution !== undefined && !(precaution === 'no-token' && this.hasUser) && this.history.lateUntil === undefined
  }

  /** @internal Whether only the request's credentials suggest that the client has written. */
  get onlyLacksToken(): boolean {
    const isUnknown = this.#request !== undefined && !this.hasUser && lacksToken(this.#request, this)
    return isUnknown && this.doubts === 0 && this.history.writes.isZero
  }

  /** @internal Whether a replica may serve while there is no primary: only a GET that lacks its token. */
  get fallsBack(): boolean {
    return this.precaution === 'no-token' && !this.#request!.mayWrite && this.onlyLacksToken
  }

  #check(guarantee: Guarantee, quiet = false): void {
    const { hasCommitWait, hasRegions, missSecret } = this.#context
    if (guarantee === 'commit-wait' && hasCommitWait !== true) throw new ConfigurationError(NO_COMMIT_WAIT)
    this.needsTokens ||= !isTokenless(guarantee) || hasRegions === true
    if (this.needsTokens && !quiet) missSecret?.()
  }
}
