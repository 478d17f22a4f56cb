import { AsyncLocalStorage } from 'node:async_hooks'
import * as fc from 'fast-check'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { type Exchange, type HttpDatabase, type HttpSession, tokenExchange } from '../../src/http/exchange.ts'
import { Session, type SessionContext, type SessionOptions, type Tokens } from '../../src/modes/sessions/session/session.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import {
  EMPTY_HISTORY,
  type History,
  includesHistory,
  joinHistories,
  sameHistory,
} from '../../src/modes/sessions/token/history.ts'
import { COUNTED_ISSUERS, forge, isForeign, issued, SECRETS, user, withSeenWritesOf } from './forged-tokens.ts'
import { hostileText } from './hostile-text.ts'
import { type Finding, Tally, type Target } from './target.ts'

class FuzzSession extends Session implements HttpSession {
  readonly #scope: AsyncLocalStorage<FuzzSession>
  constructor(scope: AsyncLocalStorage<FuzzSession>, context: SessionContext, tokens: Tokens, options: SessionOptions) {
    super(context, tokens, options)
    this.#scope = scope
  }
  run<T>(fn: () => T): T {
    return this.#scope.run(this, fn)
  }
}

/** Creates sessions without a real database. */
export class FuzzDatabase implements HttpDatabase<FuzzSession> {
  readonly codec: TokenCodec
  readonly #context: SessionContext
  readonly #scope = new AsyncLocalStorage<FuzzSession>()

  constructor(codec = new TokenCodec({ secret: SECRETS, clock: new VirtualClock() })) {
    this.codec = codec
    this.#context = { codec, clock: new VirtualClock() }
  }

  session(tokens?: Tokens, options: SessionOptions = {}): FuzzSession {
    return new FuzzSession(this.#scope, this.#context, tokens, options)
  }

  get current(): FuzzSession | undefined {
    return this.#scope.getStore()
  }
}

export interface Headers {
  readonly cookie: string | null
  readonly token: string | null
}

export interface HttpCase extends Headers {
  readonly user: string | undefined
  /** All genuine tokens of the case. The headers may have some of them. */
  readonly genuine: readonly string[]
  /** The genuine tokens that this user may use. For a visitor without a login: all of them. */
  readonly good: readonly string[]
  /** The genuine tokens of other users. */
  readonly foreign: readonly string[]
}

/** Ten times the default limit of Node's servers. */
const MAX_HEADER_CHARACTERS = 160_000

const nameOf = (text: string) => text.slice(-8)

/** Cookie and token headers with forged and genuine tokens, in any order. */
export const httpCases: fc.Arbitrary<HttpCase> = fc
  .record({
    user,
    issued: fc.array(issued, { minLength: 1, maxLength: 3 }),
    forges: fc.array(forge, { minLength: 1, maxLength: 6 }),
    shape: fc.array(
      fc.record({
        as: fc.constantFrom<(name: string, text: string) => string>(
          (name, text) => `tidemark.${name}=${text}`,
          (name, text) => `tidemark.${name}="${text}"`,
          (name, text) => `tidemark.${name}=${encodeURIComponent(Buffer.from(text).toString())}`,
          (name, text) => `tidemark.${name}=${text}=`,
          (_, text) => `tidemark.${text}`,
          (_, text) => `tidemark.__proto__=${text}`,
          (_, text) => `tidemark.=${text}`,
          (_, text) => `tidemark=${text}`,
          (name, text) => `Tidemark.${name}=${text}`,
          (_, text) => text,
        ),
        text: fc.option(hostileText, { nil: undefined, freq: 3 }),
        times: fc.oneof({ weight: 20, arbitrary: fc.constant(1) }, fc.integer({ min: 2, max: 40 }), fc.constant(3_000)),
      }),
      { maxLength: 6 },
    ),
    separator: fc.constantFrom('; ', ';', ';;', ' ; ', ', ', '\t', '\0'),
    listSeparator: fc.constantFrom(', ', ',', ',,', ' , ', '; ', '\n'),
    carriers: fc.constantFrom('cookie', 'header', 'both', 'neither'),
  })
  .map(({ user, issued, forges, shape, separator, listSeparator, carriers }) => {
    const texts = forges.map(make => String(make(issued)))
    const pairs = shape.flatMap(({ as, text, times }, i) => {
      const of = text ?? texts[i % texts.length]!
      const pair = as(nameOf(of), of)
      return Array<string>(Math.min(times, Math.ceil(MAX_HEADER_CHARACTERS / pair.length))).fill(pair)
    })
    const genuine = issued.filter(({ issuer }) => COUNTED_ISSUERS.has(issuer))
    const good = genuine.filter(({ owner }) => owner === undefined || user === undefined || owner === user)
    return {
      user,
      genuine: genuine.map(({ text }) => text),
      good: good.map(({ text }) => text),
      foreign: issued.filter(token => isForeign(token, user)).map(({ text }) => text),
      cookie: carriers === 'cookie' || carriers === 'both' ? pairs.join(separator).slice(0, MAX_HEADER_CHARACTERS) : null,
      token: carriers === 'header' || carriers === 'both' ? texts.join(listSeparator).slice(0, MAX_HEADER_CHARACTERS) : null,
    }
  })

/** Checks a session's history. It must have at least the old history, and at most the positions of the client's valid tokens. */
export function checkSessionHistory(
  history: History,
  user: string | undefined,
  headers: Headers,
  { good, foreign }: Pick<HttpCase, 'good' | 'foreign'>,
  db: FuzzDatabase,
): Finding | undefined {
  const sent = `${headers.cookie} ${headers.token}`
  const mayCount = good.filter(text => sent.includes(text))
  const bound = { boundTo: user, forAnybody: user === undefined, evenFromFuture: true }
  const own = mayCount.reduce((all, text) => joinHistories(all, db.codec.decode(text, bound)), EMPTY_HISTORY)
  const ofOthers = foreign.filter(text => sent.includes(text))
  const most = withSeenWritesOf(ofOthers, history.reads, own)
  if (!includesHistory(most, history))
    return { kind: 'accepted', message: 'the session has positions that are in no valid token' }
  const without = db.session(undefined, { user })
  if (mayCount.length === 0 && !sameHistory(history, without.history)) {
    return { kind: 'accepted', message: 'the client has no valid token, but its session differs from one without tokens' }
  }
  return undefined
}

export interface HttpTargetOptions {
  readonly db?: FuzzDatabase
}

/** Sends cookies and headers through the exchange. It must not throw, accept a forged token, or return an invalid header. */
export function httpTarget({ db = new FuzzDatabase() }: HttpTargetOptions = {}): Target<HttpCase> {
  const truth = new FuzzDatabase()
  const open = tokenExchange(db)
  const seen = new Tally()
  return {
    name: 'http',
    seen,
    cpuBoundMs: 100,
    deadlineMs: 5_000,
    cases: httpCases,
    check({ user, good, foreign, cookie, token }) {
      const values: Record<string, string | null> = { Cookie: cookie, 'Tidemark-Token': token }
      const exchange = open({ get: name => values[name] ?? null }, { user })
      const finding = checkSessionHistory(exchange.session.history, user, { cookie, token }, { good, foreign }, truth)
      seen.count(exchange.session.history === EMPTY_HISTORY ? 'nothing believed' : 'something believed')
      return finding ?? answered(exchange, seen)
    },
    async close() {},
  }
}

/** Twice the number of tokens that a client can hold. The answer names each token that it replaces. */
const MAX_LINES = 130

function answered(exchange: Exchange, seen: Tally): Finding | undefined {
  const lines: string[] = []
  const append = (name: string, value: string) => void lines.push(`${name}: ${value}`)
  exchange.apply({ get: () => null, set: append, append }, 200)
  exchange.finish()
  seen.count(lines.length === 0 ? 'no answer' : 'an answer')
  const odd = lines.find(line => !/^[\x20-\x7e]{1,4000}$/.test(line))
  if (odd !== undefined) return { kind: 'crash', message: `it returns an invalid header: ${JSON.stringify(odd)}` }
  if (lines.length > MAX_LINES) return { kind: 'crash', message: `it answers with ${lines.length} headers` }
  return undefined
}
