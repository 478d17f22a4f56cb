import * as fc from 'fast-check'
import { Cluster } from '../../src/core/cluster/cluster.ts'
import { WaitingRoom } from '../../src/core/cluster/waiting-room.ts'
import type { Outcome } from '../../src/core/events/outcome.ts'
import type { Node } from '../../src/core/node/node.ts'
import type { Guarantee } from '../../src/core/position/guarantee.ts'
import { DEFAULT_LADDER } from '../../src/core/routing/fastest.ts'
import type { Clock } from '../../src/core/time/clock.ts'
import { VirtualClock } from '../../src/core/time/virtual-clock.ts'
import { Router } from '../../src/core/walk/router.ts'
import { Walk } from '../../src/core/walk/walk.ts'
import { fenceOf } from '../../src/modes/sessions/fences/fence-of.ts'
import { Session, type Tokens } from '../../src/modes/sessions/session/session.ts'
import { TokenCodec, type TokenCodecOptions } from '../../src/modes/sessions/token/codec.ts'
import { type History, sameHistory } from '../../src/modes/sessions/token/history.ts'
import { TokenRejectedError } from '../../src/modes/sessions/token/layout.ts'
import {
  ACCEPTED_ISSUERS,
  COUNTED_ISSUERS,
  forge,
  type Issued,
  isForeign,
  issued,
  SECRETS,
  user,
  withSeenWritesOf,
} from './forged-tokens.ts'
import { type Finding, Tally, type Target } from './target.ts'

interface TokenCase {
  readonly user: string | undefined
  /** The genuine tokens among the texts that are bound to this user or to nobody. */
  readonly valid: readonly string[]
  /** The tokens that a session of this user accepts. For a visitor without a login: all genuine ones. */
  readonly good: readonly string[]
  /** The genuine tokens of other users. */
  readonly foreign: readonly string[]
  readonly texts: readonly unknown[]
  /** A value of another type. A careless application could pass on a query parameter that is a list or an object. */
  readonly anything: unknown
}

const cases: fc.Arbitrary<TokenCase> = fc
  .record({
    user,
    issued: fc.array(issued, { minLength: 1, maxLength: 3 }),
    forges: fc.array(forge, { minLength: 1, maxLength: 4 }),
    anything: fc.option(fc.anything({ withBigInt: true, withNullPrototype: true }), { freq: 8, nil: undefined }),
  })
  .map(({ user, issued, forges, anything }) => ({
    user,
    valid: issued.filter(token => isAcceptable(token, user)).map(({ text }) => text),
    good: issued.filter(token => isAcceptable(token, user ?? token.owner, COUNTED_ISSUERS)).map(({ text }) => text),
    foreign: issued.filter(token => isForeign(token, user)).map(({ text }) => text),
    texts: forges.map(make => make(issued)),
    anything,
  }))

export interface TokenTargetOptions {
  readonly createCodec?: (options: TokenCodecOptions) => TokenCodec
}

/**
 * Tests forged tokens and tokens of other users. A session with such a token must have the positions of a session without it, and
 * they must lead to the same nodes. There must be no error.
 */
export function tokenTarget({ createCodec = options => new TokenCodec(options) }: TokenTargetOptions = {}): Target<TokenCase> {
  const clock = new VirtualClock()
  const codec = createCodec({ secret: SECRETS, clock })
  const routes = new Routes(clock)
  const seen = new Tally()

  return {
    name: 'tokens',
    seen,
    cpuBoundMs: 50,
    deadlineMs: 5_000,
    cases,
    async check({ user, valid, good, foreign, texts, anything }) {
      for (const text of texts) {
        const isValid = typeof text === 'string' && valid.includes(text)
        const accepted = accepts(codec, text, user, seen)
        if (accepted && !isValid) return { kind: 'accepted', message: `the codec accepts ${JSON.stringify(text)}` }
        if (!accepted && isValid) return { kind: 'crash', message: `the codec refuses a valid token: ${JSON.stringify(text)}` }
      }
      const context = { codec, clock }
      const ownTokens = texts.filter(text => good.includes(text as string)) as string[]
      const honest = new Session(context, ownTokens, { user })
      const forged = new Session(context, [...texts, anything] as Tokens, { user })
      const sent = foreign.filter(text => texts.includes(text))
      const own = honest.history
      const hasUncertainToken = ownTokens.some(text => codec.decode(text, { forAnybody: true, evenFromFuture: true }).uncertain)
      const expected = hasUncertainToken ? own : withSeenWritesOf(sent, own.reads, own)
      if (!sameHistory(forged.history, expected))
        return { kind: 'accepted', message: 'the session has positions that are in no valid token' }
      new Session(context, anything as Tokens, { user })
      return routes.compare(forged.history, expected, honest.guarantee, seen)
    },
    async close() {},
  }
}

function isAcceptable({ issuer, owner }: Issued, user: string | undefined, issuers = ACCEPTED_ISSUERS): boolean {
  return issuers.has(issuer) && (owner === undefined || owner === user)
}

/** Whether the codec accepts the text. Any undeclared error is thrown on. */
function accepts(codec: TokenCodec, text: unknown, user: string | undefined, seen: Tally): boolean {
  try {
    codec.decode(text as string, { boundTo: user })
    seen.count('accepted, rightly')
    return true
  } catch (error) {
    if (!(error instanceof TokenRejectedError)) throw error
    seen.count(error.reason)
    return false
  }
}

/** Routes reads with the real router. The replicas lack the positions of the tokens. */
class Routes {
  readonly #clock: VirtualClock
  readonly #cluster = new Cluster([{ id: 'primary' }, { id: 'replica-1' }, { id: 'replica-2' }])
  readonly #router: Router

  constructor(clock: VirtualClock) {
    this.#clock = clock
    this.#router = new Router(this.#cluster, new WaitingRoom(this.#cluster, clock as Clock), clock)
    const said = { sentAt: 0, receivedAt: 1, system: '7000000000000000001', epoch: 1 }
    for (const node of this.#cluster.nodes) {
      const isPrimary = node.id === 'primary'
      this.#cluster.observe(node, {
        ...said,
        incarnation: node.id,
        role: isPrimary ? 'primary' : 'replica',
        applied: isPrimary ? 1_000n : 500n,
      })
    }
  }

  async compare(forged: History, honest: History, guarantee: Guarantee, seen: Tally): Promise<Finding | undefined> {
    const [got, expected] = [await this.#outcomeOf(forged, guarantee), await this.#outcomeOf(honest, guarantee)]
    seen.count(expected === undefined ? 'reads that wait' : `reads by ${expected.rung}`)
    if ((got === undefined) !== (expected === undefined)) return { kind: 'wait', message: 'the forged tokens make a read wait' }
    if (got?.rung !== expected?.rung) {
      return { kind: 'wait', message: `${got?.rung} serves the read; without the forged tokens it would be ${expected?.rung}` }
    }
    return undefined
  }

  /** The outcome of a read. `undefined` if the read waits for a replica: the clock stands still, so it would wait for ever. */
  async #outcomeOf(history: History, guarantee: Guarantee): Promise<Outcome | undefined> {
    const fence = fenceOf(history, guarantee, this.#cluster)
    const calledOff = new AbortController()
    const request = { fence, ladder: DEFAULT_LADDER, guarantee, signal: calledOff.signal }
    let outcome: Outcome | undefined
    const walk = new Walk(request)
    const served = Promise.resolve(this.#router.next(walk)).then(
      ({ rung, to, leave }) => {
        leave()
        outcome = this.#router.served(walk, rung, to as Node)
      },
      error => {
        if (!calledOff.signal.aborted) throw error
      },
    )
    await this.#clock.advance(0)
    calledOff.abort()
    await served
    return outcome
  }
}
