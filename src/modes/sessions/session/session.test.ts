import { describe, expect, test } from 'vitest'
import { listen, SECRET, T1, T2 } from '../../../../test/core/fixtures.ts'
import { MAX_OFFSET, Position } from '../../../core/position/position.ts'
import { VirtualClock } from '../../../core/time/virtual-clock.ts'
import { enterRead } from '../fences/sent-read.ts'
import { StoredPositions } from '../store/stored-positions.ts'
import { memoryTokenStore, type TokenStore } from '../store/token-store.ts'
import { TokenCodec } from '../token/codec.ts'
import { EMPTY_HISTORY, sameHistory, UNCERTAIN_HISTORY } from '../token/history.ts'
import { Session, type SessionContext, type SessionOptions, type Tokens } from './session.ts'

const at = (offset: number, timeline = T1) => Position.at(timeline, BigInt(offset))

function bench(store?: TokenStore) {
  const clock = new VirtualClock()
  const codec = new TokenCodec({ secret: SECRET, clock })
  const context: SessionContext = { codec, clock, stored: store && new StoredPositions(store, clock, 50) }
  return {
    clock,
    codec,
    session: (tokens?: Tokens, options: SessionOptions = {}) => new Session(context, tokens, options),
    token: (offset: number, user?: string) => codec.encode({ ...EMPTY_HISTORY, writes: at(offset) }, { boundTo: user }),
  }
}

const written = (session: Session) => session.history.writes.toString()

describe('a new session', () => {
  test('has an empty history without a user and without a token', () => {
    const session = bench().session()
    expect(session.history).toBe(EMPTY_HISTORY)
    expect(session.guarantee).toBe('read-your-writes')
    expect(session.changed).toBe(false)
    expect(session.startLookup()).toBeUndefined()
  })

  test('has the position of a token from the future: its signature is right, and the clocks of two hosts differ', () => {
    const { clock, session, token } = bench()
    const [early, ofAnn] = [token(5), token(9, 'ann')]
    clock.wallNow = () => -3_600_000
    expect(written(session(early))).toBe(`${T1}@5`)
    expect(session(`${early.slice(0, -4)}AAAA`).history).toBe(EMPTY_HISTORY)
    expect(written(session([early, ofAnn], { user: 'ann' }))).toBe(`${T1}@9`)
    expect(written(session([early, ofAnn], { user: 'bob' }))).toBe(`${T1}@5`)
  })

  test('has the joined history of its tokens, whatever their order and number', () => {
    const { session, token } = bench()
    const tokens = [token(5), token(9), token(5), token(7)]
    expect(written(session(tokens))).toBe(`${T1}@9`)
    expect(written(session(tokens.toReversed()))).toBe(`${T1}@9`)
    expect(session(tokens).changed).toBe(false)
  })

  test('ignores a refused token, with an event; the others count', () => {
    const { session, token } = bench()
    const heard = listen('tidemark:token-rejected')
    const good = token(5)
    const bad = `${good.slice(0, -1)}!`
    expect(written(session([bad, good, 'x'.repeat(300), token(99, 'ann')], { user: 'bob' }))).toBe(`${T1}@5`)
    expect(heard.map(({ reason }) => reason)).toEqual(['malformed', 'oversized', 'other-user'])
    expect(session(bad).history).toBe(EMPTY_HISTORY)
  })

  test.each([[null], [7], [{ token: 'x' }], [[null, undefined, {}, ['x']]], [Symbol('x')]])(
    'what is no token counts as none: %o',
    anything => {
      const { session } = bench()
      expect(session(anything as never).history).toBe(EMPTY_HISTORY)
    },
  )

  test('converts a numeric user to a string, as identify() does', () => {
    const { session } = bench()
    expect([42, 42n, 0].map(user => session(undefined, { user }).user)).toEqual(['42', '42', '0'])
  })

  test('refuses a user that is not an ID, before any token is made', () => {
    const { session } = bench()
    for (const user of [1.5, null, {}, '', '[object Object]', '[object Promise]'])
      expect(() => session(undefined, { user } as never)).toThrow(/user must be the id of a user/)
  })

  test('is uncertain if one of its tokens is', () => {
    const { session, codec } = bench()
    expect(session([codec.encode(UNCERTAIN_HISTORY), codec.encode(EMPTY_HISTORY)]).history.uncertain).toBe(true)
  })

  test('is uncertain for a known user without an acceptable token: the user may have written elsewhere', () => {
    const { session, token } = bench()
    expect(session(undefined, { user: 'ann' }).history.uncertain).toBe(true)
    expect(session(token(5, 'bob'), { user: 'ann' }).history).toEqual(UNCERTAIN_HISTORY)
    expect(session(token(5, 'ann'), { user: 'ann' }).history.uncertain).toBe(false)
    expect(session(undefined, { user: 'ann' }).changed).toBe(false)
  })
})

describe('a session whose user becomes known later', () => {
  const identified = (session: Session, user = 'ann') => {
    session.identify(user)
    return session
  }

  test('is as if the user had been known from the beginning', () => {
    const { session, token } = bench()
    for (const tokens of [undefined, token(5), token(5, 'ann'), token(9, 'bob'), [token(5), token(7, 'ann'), token(9, 'bob')]]) {
      const [late, early] = [identified(session(tokens)), session(tokens, { user: 'ann' })]
      expect(late.history).toEqual(early.history)
      expect(late.user).toEqual(early.user)
      expect(late.author).toEqual(early.author)
      expect(late.changed).toBe(false)
      expect(late.clientTokens.accepted).toEqual(early.clientTokens.accepted)
    }
  })

  test('keeps its own writes, and is uncertain of what the user wrote elsewhere', () => {
    const { session, token } = bench()
    const late = session(token(9, 'bob'))
    late.wrote(at(20))
    expect(identified(late).history).toEqual({ ...UNCERTAIN_HISTORY, writes: at(20) })
    expect(late.changed).toBe(true)
    expect(written(session(late.token(), { user: 'ann' }))).toBe(`${T1}@20`)
  })

  test('is certain if the primary has served it meanwhile', () => {
    const { session, codec } = bench()
    const late = session(codec.encode(UNCERTAIN_HISTORY, { boundTo: 'ann' }))
    late.settle(at(20), late.causal.doubts)
    expect(identified(late).history).toEqual({ ...EMPTY_HISTORY, writes: at(20) })
    // A later doubt of its own stays.
    const doubting = session()
    doubting.settle(at(20), doubting.causal.doubts)
    doubting.causal.doubt()
    expect(identified(doubting).history.uncertain).toBe(true)
  })

  test('queries the token store then, and only once', async () => {
    const kept = memoryTokenStore()
    await kept.raise('ann', at(30))
    const lookups: string[] = []
    const get = (user: string) => {
      lookups.push(user)
      return kept.get(user)
    }
    const { session } = bench({ raise: (...args) => kept.raise(...args), get })
    const late = session()
    expect(late.startLookup()).toBeUndefined()
    identified(identified(late))
    await late.startLookup()
    expect(written(late)).toBe(`${T1}@30`)
    expect(late.history.uncertain).toBe(false)
    expect(lookups).toEqual(['ann'])
  })

  test('may change its user, after a login as another one', () => {
    const { session, token } = bench()
    const switched = identified(session(token(9, 'bob'), { user: 'bob' }))
    expect(switched.user).toBe('ann')
    expect(switched.history).toEqual(UNCERTAIN_HISTORY)
    expect(() => identified(switched, String({}))).toThrow(/user must be the id of a user/)
  })
})

describe('the token of a session', () => {
  test('carries the history to the next session, bound to the user', () => {
    const { session } = bench()
    const first = session(undefined, { user: 'ann' })
    first.wrote(at(8))
    first.causal.saw(at(11))
    expect(sameHistory(session(first.token(), { user: 'ann' }).history, first.history)).toBe(true)
    expect(session(first.token(), { user: 'bob' }).history).toEqual(UNCERTAIN_HISTORY)
    // The token may be Ann's.
    expect(sameHistory(session(first.token()).history, first.history)).toBe(true)
  })

  test('is made once for each history', async () => {
    const { session, clock } = bench()
    const one = session()
    one.wrote(at(8))
    const token = one.token()
    await clock.advance(1_000)
    expect(one.token()).toBe(token)
    one.wrote(at(9))
    expect(one.token()).not.toBe(token)
  })

  test('is needed if the history has changed since the session began, and only then', () => {
    const { session, token } = bench()
    const one = session(token(5))
    one.wrote(at(5))
    one.causal.saw(Position.zero)
    expect(one.changed).toBe(false)
    one.wrote(at(6))
    expect(one.changed).toBe(true)
    const two = session(token(5))
    two.causal.doubt()
    expect(two.changed).toBe(true)
    const three = session(token(5))
    three.causal.saw(at(1))
    expect(three.changed).toBe(true)
  })
})

describe('doubts', () => {
  test('are settled by the primary if they were there when the read began', () => {
    const session = bench().session()
    session.causal.doubt()
    session.settle(at(20), session.causal.doubts)
    expect(session.history).toEqual({ writes: at(20), reads: Position.zero, uncertain: false })
  })

  test('are not settled by an older read, but the position of that read counts', () => {
    const session = bench().session()
    session.causal.doubt()
    const began = session.causal.doubts
    session.causal.doubt()
    session.settle(at(20), began)
    expect(session.history.uncertain).toBe(true)
    expect(written(session)).toBe(`${T1}@20`)
    session.settle(at(21), session.causal.doubts)
    expect(session.history.uncertain).toBe(false)
  })

  test('of another session that is joined count as later ones', () => {
    const { session } = bench()
    const one = session()
    one.causal.doubt()
    const began = one.causal.doubts
    const other = session()
    other.causal.doubt()
    one.merge(other)
    one.settle(at(20), began)
    expect(one.history.uncertain).toBe(true)
  })

  test('that came with the token are settled by the first read of the primary', () => {
    const { session, codec } = bench()
    const one = session(codec.encode(UNCERTAIN_HISTORY))
    one.settle(at(20), one.causal.doubts)
    expect(one.history.uncertain).toBe(false)
    expect(one.changed).toBe(true)
  })

  test('are settled without going back within a history', () => {
    const session = bench().session()
    session.wrote(at(30))
    session.causal.doubt()
    session.settle(at(20), session.causal.doubts)
    expect(written(session)).toBe(`${T1}@30`)
  })

  test('when settled, remove reported writes of other histories', () => {
    const session = bench().session()
    session.wrote(at(30))
    session.causal.saw(at(31))
    session.settle(at(5, T2), session.causal.doubts, at(31))
    expect(session.history).toEqual({ writes: at(5, T2), reads: Position.zero, uncertain: false })
  })

  test('when settled, keep a write that was entered during the read, as when an old primary answers late', () => {
    const session = bench().session()
    session.causal.doubt()
    const began = session.causal.doubts
    session.wrote(at(5, T2))
    session.settle(at(30), began, at(5, T2))
    expect(session.history.writes.offsetIn(T2)).toBe(5n)
    // The next read of the primary settles it.
    session.settle(at(6, T2), session.causal.doubts, at(30))
    expect(written(session)).toBe(`${T2}@6`)
    expect(session.history.uncertain).toBe(false)
  })

  test('are settled also if a write in the same history came meanwhile', () => {
    const session = bench().session()
    session.wrote(at(1))
    session.causal.doubt()
    const began = session.causal.doubts
    session.wrote(at(5))
    session.settle(at(6), began)
    expect(written(session)).toBe(`${T1}@6`)
    expect(session.history.uncertain).toBe(false)
  })

  test.each([
    ['everything', undefined],
    ['a scope', [7]],
  ])('a write of %s meanwhile does, when the doubt is "somewhere in this history", which includes the write', (_, scopes) => {
    const one = bench().session()
    one.causal.doubt(T1, true)
    const began = one.causal.doubts
    one.wrote(at(9), scopes)
    // The primary served the read before the write.
    one.settle(at(5), began)
    expect(one.history.uncertain).toBe(true)
    expect(one.history.writes.includes(at(9))).toBe(true)
    one.settle(at(10), one.causal.doubts)
    expect(one.history).toEqual({ writes: at(10), reads: Position.zero, uncertain: false })
  })

  test('are not settled if something was read meanwhile, and an earlier read of that history has no bound', () => {
    const session = bench().session(undefined, { guarantee: 'monotonic-reads' })
    session.causal.sawUnbounded(T1)
    const began = session.causal.doubts
    session.causal.saw(at(9))
    session.settle(at(5), began)
    expect(session.history.uncertain).toBe(true)
    expect(session.history.reads.includes(at(9))).toBe(true)
    session.settle(at(10), session.causal.doubts)
    expect(session.history).toEqual({ writes: at(10), reads: Position.zero, uncertain: false })
  })

  test('of two requests with one uncertain token: the one that writes needs a new token, since the other one settles without that write', () => {
    const { session, codec } = bench()
    const token = codec.encode({ ...UNCERTAIN_HISTORY, writes: Position.at(T1, MAX_OFFSET) })
    const [reading, writing] = [session(token), session(token)]
    const began = reading.causal.doubts
    writing.wrote(at(9))
    reading.settle(at(5), began)
    expect(reading.changed).toBe(true)
    expect(writing.changed).toBe(true)
    expect(session([reading.token(), writing.token()]).history).toMatchObject({ uncertain: true })
  })
})

describe('forks', () => {
  test('are independent, and can be merged in any order, also twice', () => {
    const { session } = bench()
    const origin = session()
    origin.wrote(at(10))
    const forks = [session(origin.token()), session(origin.token())]
    forks[0]!.wrote(at(12))
    forks[1]!.wrote(at(15))
    forks[1]!.causal.saw(at(14))
    expect(written(origin)).toBe(`${T1}@10`)
    for (const order of [forks, forks.toReversed(), [...forks, ...forks]]) {
      const merged = session(origin.token()).merge(...order)
      expect(merged.history).toEqual({ writes: at(15), reads: at(14), uncertain: false })
    }
  })
})

describe('settling', () => {
  test('drops only writes whose loss was reported; the next read checks the others', () => {
    const session = bench().session()
    session.causal.join({
      ...EMPTY_HISTORY,
      uncertain: true,
      marks: new Map([
        [1, at(100)],
        [2, at(200)],
      ]),
    })
    session.settle(Position.at(T2, 300n), session.causal.doubts)
    expect(session.history.marks?.get(2)?.offsetIn(T1)).toBe(200n)
    // The caller was told of the first write, and not of the second, which is later in the same history.
    session.settle(Position.at(T2, 310n), session.causal.doubts, at(100))
    expect(session.history.marks?.get(1)).toBeUndefined()
    expect(session.history.marks?.get(2)?.offsetIn(T1)).toBe(200n)
    session.settle(Position.at(T2, 320n), session.causal.doubts, at(200))
    expect(session.history).toEqual({ ...EMPTY_HISTORY, writes: Position.at(T2, 320n) })
  })

  test('an acknowledged write without a position: an answer of the same history bounds it, and a later history may have lost it', () => {
    const { session } = bench()
    const stays = session()
    stays.causal.doubt(T1, true)
    expect(stays.history.uncertain).toBe(true)
    stays.settle(at(50), stays.causal.doubts)
    expect(stays.history).toEqual({ ...EMPTY_HISTORY, writes: at(50) })
    const left = session()
    left.causal.doubt(T1, true)
    // The caller has not been told yet, so an answer of the new history does not drop it.
    left.settle(Position.at(T2, 60n), left.causal.doubts)
    expect(left.history.writes.offsetIn(T1)).toBeDefined()
  })

  test('an unacknowledged write: only its history is remembered, and a later history reports no loss', () => {
    const { session } = bench()
    const doubting = session()
    doubting.causal.doubt(T1)
    expect(doubting.history).toEqual({ ...UNCERTAIN_HISTORY, writes: at(0) })
    doubting.settle(at(50), doubting.causal.doubts)
    expect(doubting.history).toEqual({ ...EMPTY_HISTORY, writes: at(50) })
    const knowing = session()
    knowing.wrote(at(20))
    knowing.causal.doubt(T1)
    expect(knowing.history).toEqual({ ...UNCERTAIN_HISTORY, writes: at(20) })
  })

  test('a fork that has reported a loss brings that back, also when it wrote nothing', () => {
    const { session } = bench()
    const parent = session()
    parent.wrote(at(100))
    const fork = session()
    fork.causal.join(parent.history)
    const before = fork.history
    fork.settle(Position.at(T2, 300n), fork.causal.doubts, at(100))
    parent.causal.reconcile(fork, before)
    expect(parent.history.writes.toString()).toBe(`${T2}@300`)
  })

  test.each([
    ['drops the read whose loss the fork has reported', 100, undefined],
    ['keeps a later read that the session has made meanwhile', 150, 150n],
  ])('taking over from a fork %s', (_, readMeanwhile, kept) => {
    const { session } = bench()
    const [parent, fork] = [session(), session()]
    parent.causal.saw(at(100))
    fork.causal.join(parent.history)
    const before = fork.history
    fork.settle(at(300, T2), fork.causal.doubts, at(100))
    parent.causal.saw(at(readMeanwhile))
    parent.causal.reconcile(fork, before)
    expect(parent.history.reads.offsetIn(T1)).toBe(kept)
  })
})

describe('with a token store', () => {
  const never = <T>() => new Promise<T>(() => {})
  const storeOf = (over: Partial<TokenStore>): TokenStore => ({ ...memoryTokenStore(), ...over })

  test('a session knows the writes of other devices, with or without a token', async () => {
    const { session, token } = bench(memoryTokenStore())
    await session(undefined, { user: 'ann' }).wrote(at(40))
    for (const [tokens, expected] of [
      [undefined, 40],
      [token(30, 'ann'), 40],
      [token(50, 'ann'), 50],
    ] as const) {
      const device = session(tokens, { user: 'ann' })
      await device.startLookup()
      expect(written(device)).toBe(`${T1}@${expected}`)
      expect(device.history.uncertain).toBe(false)
      expect(device.changed).toBe(expected === 40)
      expect(device.startLookup()).toBeUndefined()
    }
  })

  test('the store is not used for sessions without a user', async () => {
    const lookups: string[] = []
    const { session } = bench(
      storeOf({ get: async user => void lookups.push(user), raise: async user => void lookups.push(user) }),
    )
    const stranger = session()
    expect(stranger.startLookup()).toBeUndefined()
    expect(stranger.wrote(at(1))).toBeUndefined()
    expect(lookups).toEqual([])
  })

  test('a user that the store does not know is uncertain, also with a token: another device may have written later', async () => {
    const { session, token } = bench(memoryTokenStore())
    const [without, with_] = [session(undefined, { user: 'ann' }), session(token(5, 'ann'), { user: 'ann' })]
    await Promise.all([without.startLookup(), with_.startLookup()])
    expect(without.history.uncertain).toBe(true)
    expect(with_.history.uncertain).toBe(true)
  })

  test('the position that settles such a session is stored', async () => {
    const store = memoryTokenStore()
    const { session } = bench(store)
    const one = session(undefined, { user: 'ann' })
    await one.startLookup()
    one.settle(at(9), one.causal.doubts)
    expect((await store.get('ann'))?.toString()).toBe(`${T1}@9`)
    const other = session(undefined, { user: 'ann' })
    await other.startLookup()
    expect(written(other)).toBe(`${T1}@9`)
    expect(other.history.uncertain).toBe(false)
  })

  test.each<[string, TokenStore['get']]>([
    ['is late', never],
    ['fails', () => Promise.reject(new Error('down'))],
  ])('a lookup that %s leaves the stored position as it is, and so does the next one, which is skipped', async (_, get) => {
    const kept = memoryTokenStore()
    await kept.raise('ann', at(1))
    const { session, clock } = bench(storeOf({ get, raise: (...args) => kept.raise(...args) }))

    for (const lookup of ['sent', 'skipped']) {
      const one = session(undefined, { user: 'ann' })
      await clock.advance(50)
      expect(one.history.uncertain, lookup).toBe(true)

      one.settle(at(9), one.causal.doubts)
      await clock.advance(0)
      expect(written(one), lookup).toBe(`${T1}@9`)
      expect(await kept.get('ann'), lookup).toEqual(at(1))
    }
  })

  test('a store may answer null for an unknown user', async () => {
    const { session } = bench(storeOf({ get: async () => null as unknown as undefined }))
    const one = session(undefined, { user: 'ann' })
    await one.startLookup()
    expect(one.history.uncertain).toBe(true)
  })

  test.each<[string, Partial<TokenStore>]>([
    ['rejects', { get: () => Promise.reject(new Error('down')), raise: () => Promise.reject(new Error('down')) }],
    [
      'throws',
      {
        get: () => {
          throw new Error('down')
        },
        raise: () => {
          throw new Error('down')
        },
      },
    ],
  ])('a store that %s makes reads uncertain, whatever the token, and fails no write', async (_, broken) => {
    const { session, token, clock } = bench(storeOf(broken))
    const heard = listen('tidemark:warning')
    const one = session(token(5, 'ann'), { user: 'ann' })
    await one.startLookup()
    expect(one.history).toEqual({ writes: at(5), reads: Position.zero, uncertain: true })
    await expect(one.wrote(at(6))).resolves.toBeUndefined()
    expect(written(one)).toBe(`${T1}@6`)
    expect(heard.map(({ message }) => message)).toEqual(['the token store failed (get)', 'the token store failed (raise)'])
    // It is tried again.
    expect(clock.pendingTimers).toBe(1)
  })

  test('settling removes no position of other devices in the same history from the store', async () => {
    const store = memoryTokenStore()
    const { session } = bench(store)
    const [one, other] = [session(undefined, { user: 'ann' }), session(undefined, { user: 'ann' })]
    await one.startLookup()
    await other.startLookup()
    one.causal.doubt(T1, true)
    const began = one.causal.doubts
    // The primary has answered at 20, and before that is heard of the other device writes.
    await other.wrote(at(30))
    one.settle(at(20), began)
    expect(one.history.uncertain).toBe(false)
    await new Promise(setImmediate)
    expect(await store.get('ann')).toEqual(at(30))
  })

  test('while a position cannot be stored, the store is not believed; the position is stored when the store is back', async () => {
    const kept = memoryTokenStore()
    await kept.raise('ann', at(1))
    let down = true
    const raise: TokenStore['raise'] = (...args) => (down ? Promise.reject(new Error('down')) : kept.raise(...args))
    const { session, clock } = bench(storeOf({ get: user => kept.get(user), raise }))
    await session(undefined, { user: 'ann' }).wrote(at(6))
    expect((await kept.get('ann'))?.toString()).toBe(`${T1}@1`)
    const device = session(undefined, { user: 'ann' })
    await device.startLookup()
    expect(device.history.uncertain).toBe(true)
    down = false
    await clock.advance(1_000)
    const later = session(undefined, { user: 'ann' })
    await later.startLookup()
    expect(later.history.uncertain).toBe(false)
    expect(written(later)).toBe(`${T1}@6`)
    expect(clock.pendingTimers).toBe(0)
  })

  test('a silent store costs its time-out once, and then counts as failed', async () => {
    const { session, token, clock } = bench(storeOf({ get: never, raise: never }))
    const one = session(token(5, 'ann'), { user: 'ann' })
    await clock.advance(49)
    expect(one.startLookup() !== undefined).toBe(true)
    expect(one.history.uncertain).toBe(false)
    await clock.advance(1)
    expect(one.startLookup()).toBeUndefined()
    expect(one.history.uncertain).toBe(true)
  })

  test('a late answer of the store changes nothing', async () => {
    let answer: (position: Position) => void = () => {}
    const get = () =>
      new Promise<Position>(resolve => {
        answer = resolve
      })
    const { session, clock } = bench(storeOf({ get }))
    const one = session(undefined, { user: 'ann' })
    await clock.advance(50)
    const before = one.history
    answer(at(99))
    await clock.advance(0)
    expect(one.history).toBe(before)
  })

  test('a write is acknowledged only after the store has its position', async () => {
    let stored = () => {}
    const { session, clock } = bench(
      storeOf({
        raise: () =>
          new Promise(resolve => {
            stored = resolve
          }),
      }),
    )
    let acknowledged = false
    void session(undefined, { user: 'ann' })
      .wrote(at(6))
      ?.then(() => {
        acknowledged = true
      })
    await clock.advance(10)
    expect(acknowledged).toBe(false)
    stored()
    await clock.advance(0)
    expect(acknowledged).toBe(true)
  })

  test('a late answer of the store may bring a new doubt, which an earlier read does not settle', async () => {
    const { session, clock } = bench(storeOf({ get: never }))
    const one = session(undefined, { user: 'ann' })
    const began = one.causal.doubts
    await clock.advance(50)
    one.settle(at(20), began)
    expect(one.history.uncertain).toBe(true)
  })
})

describe('writes of other devices', () => {
  test('a token from before the login counts, but says nothing of what the user did elsewhere', () => {
    const { session, token } = bench()
    const loggedIn = session(token(5), { user: 'ann' })
    expect(written(loggedIn)).toBe(`${T1}@5`)
    expect(loggedIn.history.uncertain).toBe(true)
    expect(session([token(5), token(3, 'ann')], { user: 'ann' }).history.uncertain).toBe(false)
  })

  test('reported writes of an abandoned history are removed from the store as well', async () => {
    const store = memoryTokenStore()
    await store.raise('ann', at(5))
    const { session } = bench(store)
    const first = session(undefined, { user: 'ann' })
    await first.startLookup()
    first.settle(at(3, T2), first.causal.doubts, at(5))
    expect(written(first)).toBe(`${T2}@3`)
    expect((await store.get('ann'))?.toString()).toBe(`${T2}@3`)
  })

  test('a new doubt in a session that began uncertain needs a new token', () => {
    const { session } = bench()
    const uncertain = session(undefined, { user: 'ann' })
    expect(uncertain.changed).toBe(false)
    uncertain.causal.doubt()
    expect(uncertain.changed).toBe(true)
  })
})

test('a read without a bound leaves the session uncertain, until the history that it has shown is settled', () => {
  const session = bench().session(undefined, { guarantee: 'monotonic-reads' })
  const read = { form: 'bounded', fence: { kind: 'none' }, doubts: session.causal.doubts, timeline: T1 } as const
  enterRead(session, read, { result: undefined, bound: undefined })
  expect(session.history).toMatchObject({ uncertain: true, reads: Position.at(T1, MAX_OFFSET) })
  // Another history does not settle it, unless the caller was told of the loss.
  session.settle(at(20, T2), session.causal.doubts)
  expect(session.history).toMatchObject({ uncertain: false, reads: Position.at(T1, MAX_OFFSET) })
  session.settle(at(9), session.causal.doubts)
  expect(session.history).toMatchObject({ uncertain: false, reads: Position.zero })
})
