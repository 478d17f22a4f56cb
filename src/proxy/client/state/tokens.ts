/**
 * `tidemark.token` of one client: the positions that fence its reads in place of the default guarantee. The tokens and
 * the session are the library's, so the same rules hold for joins, forged tokens, failovers and the needs of a request.
 */
import { randomUUID } from 'node:crypto'
import { Session } from '../../../modes/sessions/session/session.ts'
import type { History } from '../../../modes/sessions/token/history.ts'
import type { Context } from '../../backend/context.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import { TOKEN } from '../../sql/own-settings.ts'
import * as wire from '../../wire/index.ts'

const NONE = 'none'
/** Beside the tokens: the request may write, so its reads see every commit. Unlike a SET of the guarantee, it ends with them. */
const LATEST = 'latest'
/** Beside the tokens: the user may have written. Unless one of them is genuine, the session is uncertain. */
const UNSURE = 'unsure'
/** Begins the mark that an HTTP client sends for tokens that it had to drop. It counts only beside a genuine one. */
const DROPPED = 'uncertain-'
/**
 * Beside the tokens: others may have expired, whose writes were acknowledged before this time, in milliseconds since 1970.
 * Older proxies take it for a mark of dropped tokens, and ask the primary.
 */
const EXPIRED = /^uncertain-before-(\d{1,15})$/
/** Each is shorter than a token, so a middleware does not pass it on from a client. */
const WORDS: readonly string[] = [NONE, LATEST, UNSURE]
/** A client may send any text. Each token costs a signature check. */
const MAX_TOKENS = 100
/** PgBouncer does not restore a longer value, and says nothing. */
const MAX_REPORTED = 120
/** Is reported in place of a long token. Its SET makes the session uncertain, and the primary's position settles that. */
const UNKNOWN = 'unknown-'
/** Each SET begins a request. A client that keeps its token for longer is taken for a worker, whose reads are not ordered. */
const LONGEST_REQUEST_MS = 10_000
const OPTIONS = Object.freeze({ guarantee: 'read-your-writes' } as const)

export class Tokens {
  /** `undefined`: the client has the default guarantee. */
  session: Session | undefined
  readonly #context: Context
  #reported = ''
  #shown: { readonly of: History; readonly doubts: number; readonly text: string } | undefined

  constructor(context: Context) {
    this.#context = context
  }

  /** No tokens bring the default guarantee back. */
  set(tokens: readonly string[]): void {
    const hasWord = (word: string) => tokens.some(token => token.toLowerCase() === word)
    const hasMark = (start: string) => tokens.some(token => token.startsWith(start) && !EXPIRED.test(token))
    const real = tokens.filter(
      token => !WORDS.includes(token.toLowerCase()) && !token.startsWith(UNKNOWN) && !token.startsWith(DROPPED),
    )
    const request = { mayWrite: hasWord(LATEST), hasCredentials: hasWord(UNSURE), isOver: false }
    // As the session's own option, the guarantee would turn the rule for `mayWrite` off.
    const shared = { ...this.#context.database.sessions, ...OPTIONS }
    this.session = tokens.length === 0 ? undefined : new Session(shared, real.slice(0, MAX_TOKENS), { request })
    this.#shown = undefined
    if (this.session !== undefined) this.session.family.isLongLived = this.#outlastsRequest()

    const expiredBefore = tokens.map(token => Number(EXPIRED.exec(token)?.[1] ?? 0)).reduce((a, b) => Math.max(a, b), 0)
    if (expiredBefore > 0) this.session!.clientTokens.allowForExpired(expiredBefore)

    // The doubt must show in the token: a pooler, or a second SET, carries nothing else on.
    const lacksTokens = this.session?.clientTokens.accepted.length ? hasMark(DROPPED) : request.hasCredentials
    if (lacksTokens || real.length > MAX_TOKENS || hasMark(UNKNOWN)) this.session!.causal.doubt()
  }

  #outlastsRequest(): () => boolean {
    const { clock } = this.#context.database.executor
    const setAt = clock.now()
    return () => clock.now() - setAt > LONGEST_REQUEST_MS
  }

  /**
   * The token to carry on. Without a SET, the user's writes may have gone through any connection, so it names the
   * primary's present position. Never rejects.
   */
  async show(primary: ServerConnection): Promise<string> {
    if (this.session !== undefined) return this.#textOf(this.session)
    const session = new Session(this.#context.database.sessions, undefined, OPTIONS)
    await this.capture(primary, session)
    return session.token()
  }

  /**
   * Enters the position behind a commit, whose answer has arrived on `primary`. The shared position query may reach another
   * incarnation, which may lack the commit. Then the position is unknown, and the session is in doubt. Never rejects.
   */
  async capture({ incarnation, writes }: ServerConnection, session: Session): Promise<void> {
    const { cluster, executor } = this.#context.database
    const position = await executor.positions.latest()
    const isSame = cluster.primary?.incarnation === incarnation && position?.offsetIn(writes!) !== undefined
    if (isSame) await session.wrote(position!)
    else session.causal.doubt(writes, true)
  }

  /** A ParameterStatus, if the token has changed. By that, a pooler in front keeps each token with its client. */
  report(): Buffer | undefined {
    const start = this.session?.needs.mayWrite ? `${LATEST},` : ''
    const value = this.session === undefined ? '' : start + this.#textOf(this.session)
    if (value === this.#reported) return undefined
    this.#reported = value
    return wire.parameterStatus(TOKEN, value.length > MAX_REPORTED ? start + UNKNOWN + randomUUID() : value)
  }

  /** The floor for expired tokens may move. The text must not, because a middleware takes a new text for a new write. */
  #textOf(session: Session): string {
    const { floors, history, doubts } = session.causal
    if (floors.timed === undefined) return textOf(session)

    if (this.#shown?.of !== history || this.#shown.doubts !== doubts) {
      this.#shown = { of: history, doubts, text: floors.timed.areCoveredBy(history) ? textOf(session) : session.token() }
    }
    return this.#shown.text
  }
}

function textOf(session: Session): string {
  if (session.changed || session.clientTokens.accepted.length > 1) return session.token()
  return session.clientTokens.accepted[0] ?? NONE
}
