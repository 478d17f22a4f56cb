/** The exchange by itself, on the Fetch API's `Headers`; frameworks.test.ts has it on the wire. */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import { TokenSet } from '../../src/http/client/token-set.ts'
import { type Client, type ExchangeOptions, tokenExchange } from '../../src/http/exchange.ts'
import { MAX_TOKENS } from '../../src/http/protocol/carrier.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import { EMPTY_HISTORY, type History, joinHistories, UNCERTAIN_HISTORY } from '../../src/modes/sessions/token/history.ts'
import { cookieOf, isLastingLine, TestDatabase, warningsDuring } from './fixtures.ts'

const at = (offset: number, timeline = '7000000000000000001/1') => Position.at(timeline, BigInt(offset))
const written = (position: Position): History => ({ ...EMPTY_HISTORY, writes: position })

function begin(options: ExchangeOptions = {}, db = new TestDatabase()) {
  const open = tokenExchange(db, options)
  return {
    db,
    token: (position: Position, boundTo?: string) => db.codec.encode(written(position), { boundTo }),
    open: (headers: Record<string, string> = {}, client: Client = {}) => open(new Headers(headers), client),
    /** What the response to a request has, when `work` is done to its session. */
    answer(headers: Record<string, string>, work: (session: ReturnType<typeof open>['session']) => void, status = 200) {
      const exchange = open(new Headers(headers))
      work(exchange.session)
      const response = new Headers()
      exchange.apply(response, status)
      return response
    },
  }
}

const nothing = () => {}
const pairs = (response: Headers) => response.getSetCookie().map(line => line.split(';')[0]!)
const names = (response: Headers) => pairs(response).filter(pair => !isLastingLine(pair))
const removal = (token: string) => `tidemark.${token.slice(-8)}=`

describe('which way the answer goes', () => {
  const write = (session: { wrote(position: Position): unknown }) => void session.wrote(at(100))

  test.each([
    ['auto', {}, 200, { setsCookie: true, setsHeader: false }],
    ['auto', { 'tidemark-token': '' }, 200, { setsCookie: false, setsHeader: true }],
    ['auto', { 'tidemark-token': '' }, 303, { setsCookie: true, setsHeader: true }],
    ['cookie', { 'tidemark-token': '' }, 200, { setsCookie: true, setsHeader: false }],
    ['header', {}, 200, { setsCookie: false, setsHeader: true }],
    ['both', {}, 200, { setsCookie: true, setsHeader: true }],
  ] as const)('%s, requested with %j, status %i', (carrier, headers, status, expected) => {
    const response = begin({ carrier }).answer(headers, write, status)

    expect(response.getSetCookie().length > 0).toBe(expected.setsCookie)
    expect(response.has('tidemark-token')).toBe(expected.setsHeader)
  })

  test('a client that uses both carriers gets the answer in both, and each names the tokens to remove', () => {
    const { answer, token } = begin()
    const [a, b] = [token(at(1)), token(at(2))]
    const response = answer({ cookie: cookieOf(a), 'tidemark-token': b }, write)
    const issued = response.get('tidemark-token')!
    expect(names(response)).toEqual([cookieOf(issued), removal(a)])
    expect(response.get('tidemark-token-replaces')).toBe(b.slice(-8))
  })

  test('the attributes of a cookie, also of one that is removed', () => {
    const cookie = {
      name: 'orders',
      domain: 'example.com',
      path: '/shop',
      sameSite: 'none',
      maxAgeSeconds: 600,
      partitioned: true,
    } as const
    const { db, token } = begin()
    const old = token(at(1))
    const exchange = tokenExchange(db, { cookie })(new Headers({ cookie: `orders.${old.slice(-8)}=${old}` }), { overTls: true })
    void exchange.session.wrote(at(2))
    const response = new Headers()
    exchange.apply(response)
    const issued = exchange.session.token()
    const common = 'Path=/shop; HttpOnly; SameSite=none; Domain=example.com; Partitioned; Secure'
    expect(response.getSetCookie()).toEqual([
      `orders.${issued.slice(-8)}=${issued}; Max-Age=60; ${common}; Priority=Low`,
      expect.stringMatching(`^orders.last-.*${issued}; Max-Age=600; ${common}$`),
      expect.stringMatching(`^orders.*; Max-Age=600; ${common}$`),
      `orders.${old.slice(-8)}=; Max-Age=0; ${common}`,
    ])
  })

  test.each<NonNullable<ExchangeOptions['cookie']>>([
    { name: '__Host-tidemark' },
    { name: '__Secure-tidemark', domain: 'example.com' },
    { sameSite: 'none' },
    { partitioned: true },
  ])('browsers would drop the cookie if it were not Secure, so it always is: %j', cookie => {
    const [line] = begin({ cookie }).answer({}, write).getSetCookie()
    expect(line).toMatch(/; Secure;/)
  })

  test.each<readonly [NonNullable<ExchangeOptions['cookie']>, RegExp]>([
    [{ name: '__Host-tidemark', secure: false }, /cookie.name "__Host-tidemark" needs secure/],
    [{ name: '__Secure-tidemark', secure: false }, /cookie.name "__Secure-tidemark" needs secure/],
    [{ partitioned: true, secure: false }, /cookie.partitioned needs secure/],
    [{ name: '__Host-tidemark', domain: 'example.com' }, /allows no cookie.domain/],
    [{ name: '__host-tidemark', path: '/shop' }, /no cookie.path but "\/"/],
  ])('cookies that browsers would drop are refused in words: %j', (cookie, message) => {
    expect(() => begin({ cookie })).toThrow(message)
  })

  test.each<ExchangeOptions>([
    { header: 'not a header' },
    { cookie: { name: 'a=b' } },
    { cookie: { path: '/; Domain=evil.example' } },
    { cookie: { maxAgeSeconds: 0 } },
    { cookie: { sameSite: 'none', secure: false } },
  ])('options that cannot work are refused at once: %j', options => {
    expect(() => tokenExchange(new TestDatabase(), options)).toThrow(ConfigurationError)
  })
})

describe('several tokens', () => {
  test('a token that covers all others is kept; the others are removed, and no new one is made', () => {
    const { answer, token } = begin()
    const tokens = [token(at(2)), token(at(3)), token(at(1))]
    const response = answer({ cookie: tokens.map(cookieOf).join('; ') }, nothing)
    expect(names(response)).toEqual([cookieOf(tokens[1]!), removal(tokens[0]!), removal(tokens[2]!)])
  })

  test('if no token covers all others, a new one replaces them', () => {
    const { answer, token, db } = begin()
    const tokens = [token(at(2)), token(at(3, 'elsewhere'))]
    const [set, ...removed] = names(answer({ cookie: tokens.map(cookieOf).join('; ') }, nothing))
    const issued = db.codec.decode(set!.split('=')[1]!)
    expect(issued.writes.compare(at(2).join(at(3, 'elsewhere')))).toBe('equal')
    expect(removed).toEqual(tokens.map(removal))
  })

  test('an uncertain token never replaces others: the answer that settles it may not include them', () => {
    const { answer, db } = begin()
    const tokens = [1, 2]
      .map(() => db.codec.encode(UNCERTAIN_HISTORY))
      .map((token, i) => (i === 0 ? token : db.codec.encode({ ...UNCERTAIN_HISTORY, writes: at(i) })))
    const [set] = names(answer({ cookie: tokens.map(cookieOf).join('; ') }, nothing))
    expect(tokens.map(cookieOf)).not.toContain(set)
    expect(db.codec.decode(set!.split('=')[1]!).uncertain).toBe(true)
  })

  test('a request that makes its session uncertain gets a new token, also when the session was uncertain before', () => {
    const { answer, db } = begin()
    const received = db.codec.encode(UNCERTAIN_HISTORY)
    expect(names(answer({ cookie: cookieOf(received) }, nothing))).toEqual([])
    const [set, ...removed] = names(answer({ cookie: cookieOf(received) }, session => session.causal.doubt()))
    expect(set).not.toBe(cookieOf(received))
    expect(db.codec.decode(set!.split('=')[1]!).uncertain).toBe(true)
    expect(removed).toEqual([removal(received)])
  })

  test('refused ones go when another is issued, and are no reason to answer', () => {
    const { answer, token } = begin()
    const refused = [token(at(9)), token(at(8))].map(
      text => `${text.slice(0, -6)}${text.at(-6) === 'A' ? 'B' : 'A'}${text.slice(-5)}`,
    )
    const cookie = refused.map(cookieOf).join('; ')
    expect(names(answer({ cookie }, nothing))).toEqual([])
    const [set, ...removed] = names(answer({ cookie }, session => void session.wrote(at(1))))
    expect(set).not.toMatch(/=$/)
    expect(removed).toEqual(refused.map(removal))
  })

  test('of the tokens with an unknown key, the newest eight stay', () => {
    const { answer } = begin()
    const foreign = Array.from({ length: 10 }, (_, i) => {
      const codec = new TokenCodec({ secret: `the secret of database ${i}`, clock: { ...systemClock, wallNow: () => i } })
      return codec.encode(written(at(9)))
    })
    const [, ...removed] = names(answer({ cookie: foreign.map(cookieOf).join('; ') }, session => void session.wrote(at(1))))
    expect(removed).toEqual(foreign.slice(0, 2).map(removal))
  })

  test('a refused copy never takes the place of the accepted one, whichever of the two sorts first', () => {
    const { answer, token } = begin()
    const accepted = token(at(5))
    // The change is within the signature. The token has the same content, but its signature is wrong.
    for (const char of ['-', '0', 'A', 'Z', 'z']) {
      const copy = `${accepted.slice(0, -6)}${char}${accepted.slice(-5)}`
      if (copy === accepted) continue
      expect(names(answer({ cookie: [accepted, copy].map(cookieOf).join('; ') }, nothing))).toEqual([
        cookieOf(accepted),
        removal(copy),
      ])
    }
  })

  test.each([undefined, 'bob'])("another user's stay in the browser, whatever a session of %s writes", user => {
    const { open, token } = begin()
    const anns = [token(at(5), 'ann'), token(at(50), 'ann')]
    const { session, apply } = open({ cookie: anns.map(cookieOf).join('; ') }, { user })
    void session.wrote(at(100))
    const response = new Headers()
    apply(response)
    expect(names(response)).toEqual([cookieOf(session.token())])
    // Ann signs in: an unbound token is accepted for her as well.
    const { session: again } = open({ cookie: [...anns, session.token()].map(cookieOf).join('; ') }, { user: 'ann' })
    expect(again.history).toMatchObject({ uncertain: false, writes: at(user === undefined ? 100 : 50) })
  })

  test('two answers to one user lose no write when an answer to another user arrives between them', () => {
    const { open, token } = begin()
    const first = token(at(1), 'ann')
    const [late, early] = [3, 2].map(offset => {
      const exchange = open({ cookie: cookieOf(first) }, { user: 'ann' })
      void exchange.session.wrote(at(offset))
      return exchange
    })
    const held = new Map([[removal(first), first]])
    const take = ({ apply }: { apply(headers: Headers): void }) => {
      const response = new Headers()
      apply(response)
      for (const pair of names(response)) {
        const [name, value] = pair.split('=')
        if (value === '') held.delete(pair)
        else held.set(`${name}=`, value!)
      }
    }
    take(late!)
    const bobs = open({ cookie: [...held.values()].map(cookieOf).join('; ') }, { user: 'bob' })
    void bobs.session.wrote(at(4))
    take(bobs)
    take(early!)
    const { history } = open({ cookie: [...held.values()].map(cookieOf).join('; ') }, { user: 'ann' }).session
    expect(history).toMatchObject({ uncertain: false, writes: at(3) })
  })

  test('the uncertain token of a user stays, although a session without a user has settled the doubt', () => {
    const { db, open } = begin()
    const doubt = db.codec.encode(UNCERTAIN_HISTORY, { boundTo: 'ann' })
    const { session, apply } = open({ cookie: cookieOf(doubt) })
    session.settle(at(7), session.causal.doubts)
    const response = new Headers()
    apply(response)
    expect(names(response)).toEqual([cookieOf(session.token())])
  })
})

describe('more tokens than are read', () => {
  const many = (token: (position: Position) => string, count: number) => Array.from({ length: count }, (_, i) => token(at(i + 1)))

  test('the session is uncertain rather than ignorant of a write, and the client gets down to one', () => {
    const { open, token } = begin()
    let held = many(token, MAX_TOKENS * 2 + 5).reverse()
    const sizes = [held.length]
    for (let request = 0; held.length > 1 && request < 20; request++) {
      const { session, apply } = open({ cookie: held.map(cookieOf).join('; ') })
      expect(session.history.uncertain).toBe(held.length > MAX_TOKENS)
      session.settle(at(1_000), session.causal.doubts)
      const response = new Headers()
      apply(response)
      for (const pair of names(response)) {
        if (pair.endsWith('=')) held = held.filter(text => removal(text) !== pair)
        else held = [...new Set([...held, pair.split('=')[1]!])]
      }
      sizes.push(held.length)
    }
    expect(sizes).toEqual([69, 62, 54, 46, 38, 30, 22, 14, 6, 1])
  })

  test('a heap of garbage sends nobody to the primary', () => {
    const { open } = begin()
    const forger = begin({}, new TestDatabase({ secret: 'another secret, just as long' }))
    const tokens = many(forger.token, MAX_TOKENS + 1)
    expect(open({ cookie: tokens.map(cookieOf).join('; ') }).session.history).toEqual(EMPTY_HISTORY)
    expect(open({ 'tidemark-token': tokens.join() }).session.history).toEqual(EMPTY_HISTORY)
    expect(open({ 'tidemark-token': `${tokens[0]}, uncertain-12345678` }).session.history).toEqual(EMPTY_HISTORY)
  })

  test("the client's mark that it let go of some counts beside an acceptable token, and is then replaced", () => {
    const { open, token } = begin()
    const kept = token(at(1))
    const { session, apply } = open({ 'tidemark-token': `${kept}, uncertain-12345678` })
    expect(session.history.uncertain).toBe(true)
    const response = new Headers()
    apply(response)
    expect(response.get('tidemark-token-replaces')).toBe(`${kept.slice(-8)}, 12345678`)
    // A token that was not accepted stays, even if the request itself has written.
    const alone = open({ 'tidemark-token': 'uncertain-12345678' })
    void alone.session.wrote(at(2))
    const answer = new Headers()
    alone.apply(answer)
    expect(answer.has('tidemark-token')).toBe(true)
    expect(answer.has('tidemark-token-replaces')).toBe(false)
  })
})

/**
 * The argument in carrier.ts, tried out: requests of one client overlap in any way, their answers arrive in any order, some
 * of them again later (out of a cache). The client must never hold less than what arrived answers told of.
 */
describe('any interleaving of requests and answers', () => {
  /** The tokens of a client, and how an answer changes them. */
  interface Holder {
    request(): { readonly cookie?: string; readonly 'tidemark-token'?: string }
    take(response: Headers): void
  }

  function cookieHolder(): Holder {
    const jar = new Map<string, string>()
    return {
      request: () => ({ cookie: [...jar].map(([name, value]) => `${name}=${value}`).join('; ') }),
      take(response) {
        for (const pair of pairs(response)) {
          const [name, value] = pair.split('=')
          if (value === '') jar.delete(name!)
          else jar.set(name!, value!)
        }
      },
    }
  }

  function headerHolder(): Holder {
    const held = new TokenSet(undefined, 'test')
    return {
      request: () => ({ 'tidemark-token': held.all().join(', ') }),
      take: response => held.update(response.get('tidemark-token'), response.get('tidemark-token-replaces')),
    }
  }

  /** The control: one slot, the last answer wins. */
  function slotHolder(): Holder {
    let token = ''
    return {
      request: () => ({ 'tidemark-token': token }),
      take(response) {
        token = response.get('tidemark-token') ?? token
      },
    }
  }

  type User = 'ann' | 'bob' | undefined
  type Work = 'read' | 'read-primary' | 'write' | 'lose-the-answer'
  type Step =
    | { readonly kind: 'request'; readonly user: User; readonly work: Work; readonly timeline: number }
    | { readonly kind: 'arrive'; readonly which: number; readonly again: boolean }

  const stepsOf = (...users: User[]) =>
    fc.array(
      fc.oneof(
        fc.record({
          kind: fc.constant('request' as const),
          user: fc.constantFrom(...users),
          work: fc.constantFrom<Work[]>('read', 'read-primary', 'write', 'lose-the-answer'),
          timeline: fc.nat({ max: 1 }),
        }),
        fc.record({ kind: fc.constant('arrive' as const), which: fc.nat({ max: 20 }), again: fc.boolean() }),
      ),
      { maxLength: 40 },
    )

  /** Returns a write that one of the client's users has lost at the end, or undefined. */
  function play(holder: Holder, plan: readonly Step[]): string | undefined {
    const { open } = begin()
    const log = [at(1, 'one'), at(1, 'two')]
    const pending: { readonly response: Headers; readonly user: User; readonly committed: Position }[] = []
    const owed = new Map<User, Position>()
    for (const step of plan) {
      if (step.kind === 'request') {
        const { user } = step
        const { session, apply } = open(holder.request(), { user })
        let committed = Position.zero
        if (step.work === 'write' || step.work === 'lose-the-answer') {
          const { lineage, offset } = log[step.timeline]!.entries[0]!
          committed = log[step.timeline] = Position.at(lineage, offset + 1n)
          if (step.work === 'write') void session.wrote(committed)
          else session.causal.doubt()
        } else if (step.work === 'read-primary') session.settle(log[0]!.join(log[1]!), session.causal.doubts)
        const response = new Headers()
        apply(response)
        pending.push({ response, user, committed })
      } else if (pending.length > 0) {
        const which = step.which % pending.length
        const { response, user, committed } = pending[which]!
        if (!step.again) pending.splice(which, 1)
        holder.take(response)
        owed.set(user, committed.join(owed.get(user) ?? Position.zero))
      }
    }
    for (const [user, position] of owed) {
      const { history } = open(holder.request(), { user }).session
      if (!history.uncertain && !history.writes.includes(position)) return `${user}: ${history.writes} lacks ${position}`
    }
    return undefined
  }

  test.each([
    ['cookies', cookieHolder],
    ['the header', headerHolder],
  ])('loses nothing with %s', { timeout: 120_000 }, async (_, holder) => {
    for (const steps of [stepsOf(undefined), stepsOf('ann', 'bob', undefined)]) {
      await fc.assert(
        fc.property(steps, plan => {
          expect(play(holder(), plan)).toBeUndefined()
        }),
        { numRuns: 2_000 },
      )
    }
  })

  test('an uncertain token of a user survives an answer to nobody and one to another user', () => {
    const request = (user: User, work: Work): Step => ({ kind: 'request', user, work, timeline: 0 })
    const arrive = (which: number, again = false): Step => ({ kind: 'arrive', which, again })
    const plan = [
      request('ann', 'read-primary'),
      request('ann', 'write'),
      arrive(1),
      request(undefined, 'write'),
      arrive(1),
      // The first answer to ann is late. It says less than the one that has arrived.
      arrive(0, true),
      request('bob', 'read'),
      arrive(1),
    ]
    for (const holder of [cookieHolder, headerHolder]) expect(play(holder(), plan)).toBeUndefined()
  })

  test('and one slot does lose: the plans are able to show it', async () => {
    const checking = fc.assert(
      fc.property(stepsOf(undefined), plan => play(slotHolder(), plan) === undefined),
      { numRuns: 2_000 },
    )
    await expect(checking).rejects.toThrow('Property failed after')
  })
})

describe('logging out', () => {
  test('removes the tokens of this user from both carriers, brings no new one, and keeps those of other users', () => {
    const { open, token } = begin()
    const [own, anonymous, other] = [token(at(1), 'ann'), token(at(2)), token(at(3), 'ben')]
    const headers = { cookie: `${cookieOf(own)}; ${cookieOf(other)}`, 'tidemark-token': anonymous }
    const exchange = open(headers, { user: 'ann' })
    exchange.session.end()
    const response = new Headers()
    exchange.apply(response)
    expect(names(response)).toEqual([removal(own)])
    expect(response.get('tidemark-token')).toBeNull()
    expect(response.get('tidemark-token-replaces')).toBe(anonymous.slice(-8))
  })

  test('a client with tokens in headers removes them', () => {
    const { db, answer, token } = begin()
    const held = new TokenSet(undefined, 'Tidemark-Token')
    held.update(token(at(1)), null)
    const response = answer({ 'tidemark-token': held.all().join(', ') }, session => session.end())
    held.update(response.get('tidemark-token'), response.get('tidemark-token-replaces'))
    expect(held.all()).toEqual([])
    expect(db.session(held.all()).history).toBe(EMPTY_HISTORY)
  })
})

describe('marks of scopes', () => {
  const marked = (scope: number, offset: number): History => ({ ...EMPTY_HISTORY, marks: new Map([[scope, at(offset)]]) })

  test('a token is replaced only by one that includes its marks', () => {
    const { db } = begin()
    const held = new TokenSet(undefined, 'Tidemark-Token')
    held.update(db.codec.encode(marked(1, 50)), null)
    // Of another scope, and later: includes nothing of the first.
    held.update(db.codec.encode(marked(2, 90)), null)
    expect(held.all()).toHaveLength(2)
    expect(db.session(held.all()).history.marks?.get(1)?.toString()).toBe(at(50).toString())
    held.update(db.codec.encode(joinHistories(marked(1, 60), marked(2, 90))), null)
    expect(held.all()).toHaveLength(1)
    held.update(db.codec.encode(written(at(95))), null)
    expect(held.all()).toHaveLength(1)
  })
})

test('a user that is not an id is refused, because all users would count as one', () => {
  const open = tokenExchange(new TestDatabase())
  const ids: unknown[] = ['ann', 'null', 7, 7n, '', null, undefined]
  const noIds: unknown[] = [
    { id: 'ann' },
    { toString: () => 'ann' },
    ['ann'],
    Promise.resolve('ann'),
    () => 'ann',
    true,
    Number.NaN,
    1.5,
    2 ** 53,
  ]
  for (const user of ids) expect(() => open(new Headers(), { user } as never), String(user)).not.toThrow()
  for (const user of [...noIds, Symbol('ann'), '[object Object]'])
    expect(() => open(new Headers(), { user } as never), typeof user).toThrow(/user must .* the id .*, not /)
})

describe('a handler that writes, and then throws', () => {
  async function thrownBy(thrown: unknown, options: ExchangeOptions = {}, headers: Record<string, string> = {}) {
    const exchange = begin(options).open(headers, { overTls: true })
    const cookies: unknown[][] = []
    const handler = () => {
      exchange.session.wrote(at(100))
      throw thrown
    }
    let caught: unknown
    const warnings = await warningsDuring(async () => {
      caught = await exchange.handle(handler, (...parts) => void cookies.push(parts)).catch(error => error)
    })
    return { caught, cookies, warnings: warnings.map(({ message }) => message) }
  }

  test('a Response: it gets the token', async () => {
    const { caught, cookies, warnings } = await thrownBy(Response.redirect('http://127.0.0.1/next', 303))
    expect(names((caught as Response).headers)).toEqual([expect.stringMatching(/^tidemark\./)])
    expect((caught as Response).status).toBe(303)
    expect(cookies).toEqual([])
    expect(warnings).toEqual([])
  })

  test('a redirect of the framework: the framework sets the new cookie, and removes the old one', async () => {
    const redirect = { status: 303, location: '/next' }
    const old = begin().token(at(50))
    const cookie = { path: '/app', domain: 'example.com', sameSite: 'strict', maxAgeSeconds: 600, partitioned: true } as const
    const { caught, cookies, warnings } = await thrownBy(redirect, { cookie }, { cookie: cookieOf(old) })
    const options = { path: '/app', domain: 'example.com', sameSite: 'strict', httpOnly: true, secure: true, partitioned: true }
    expect(caught).toBe(redirect)
    expect(cookies).toEqual([
      [expect.stringMatching(/^tidemark\./), expect.stringMatching(/^[\w-]+$/), { ...options, maxAge: 60, priority: 'low' }],
      [expect.stringMatching(/^tidemark\.last-/), expect.any(String), { ...options, maxAge: 600 }],
      [expect.stringMatching(/^tidemark\./), expect.any(String), { ...options, maxAge: 600 }],
      [removal(old).slice(0, -1), '', { ...options, maxAge: 0 }],
    ])
    expect(warnings).toEqual([])
  })

  test.each([
    ['an error', new Error('broken'), {}],
    ['null', null, {}],
    ['a redirect, while tokens travel only in headers', { status: 303 }, { carrier: 'header' }],
  ] as const)('%s: the log reports the lost token', async (_, thrown, options) => {
    const { caught, cookies, warnings } = await thrownBy(thrown, options)
    expect(caught).toBe(thrown)
    expect(cookies).toEqual([])
    expect(warnings).toEqual([expect.stringContaining('wrote and then threw')])
  })
})
