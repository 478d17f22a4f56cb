/** The arguments of `expired-cookies.ts` and `bursts.ts`, with a fleet of processes and a browser whose cookies expire. */
import * as fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { scopeIds } from '../../src/core/position/scope-id.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import { MAX_CONCURRENT_READS, MAX_CONCURRENT_TOKENS } from '../../src/http/cookies/bursts.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import { EMPTY_HISTORY, UNCERTAIN_HISTORY } from '../../src/modes/sessions/token/history.ts'
import { cookieOf, isLastingLine, SECRET, TestDatabase } from './fixtures.ts'

const at = (lsn: number) => Position.at('7000000000000000001/1', BigInt(lsn))
const NGINX_REQUEST_BYTES = 8_192
const MINUTE = 60_000

type Work =
  | 'read'
  | 'cacheable-read'
  | 'monotonic-read'
  | 'write'
  | 'write-in-scope'
  | 'write-in-doubt'
  | 'stream'
  | 'socket'
  | 'log-out'
  | 'nothing'
interface Reply {
  readonly lines: readonly string[]
  /** The LSN of the write without a scope that the response acknowledges, or 0. */
  readonly wrote: number
}

class Site {
  now = 1_700_000_000_000
  lsn = 1
  acknowledged = 0
  user: string | undefined
  readonly #jar = new Map([['login', { pair: 'login=ann', expiresAt: Number.POSITIVE_INFINITY }]])
  #fleet: TestDatabase[] = []
  #requests = 0
  /** When each LSN above 1 was written. */
  readonly #commits: number[] = []

  constructor(processes = 1) {
    this.deploy(SECRET, processes)
  }

  deploy(secret: string | readonly string[], processes = 1): void {
    const clock = { ...systemClock, wallNow: () => this.now }
    // The earliest position that a process may have sampled.
    const positionAfter = (time: number) =>
      time < this.now ? at(1 + this.#commits.filter(each => each <= time).length) : undefined
    this.#fleet = Array.from({ length: processes }, () => new TestDatabase({ clock, secret, positionAfter }))
  }

  commit(): number {
    this.#commits.push(++this.now)
    return ++this.lsn
  }

  get db(): TestDatabase {
    return this.#fleet[this.#requests % this.#fleet.length]
  }

  get pairs(): string[] {
    return [...this.#jar.values()].filter(({ expiresAt }) => expiresAt > this.now).map(({ pair }) => pair)
  }

  get cookie(): string {
    return this.pairs.join('; ')
  }

  get tokenCookies(): string[] {
    return this.pairs.filter(pair => pair.startsWith('tidemark.') && !isLastingLine(pair))
  }

  open(cookie = this.cookie) {
    return tokenExchange(this.db)(new Headers({ cookie }), { user: this.user, method: 'GET' })
  }

  serve(work: Work, cookie = this.cookie): Reply {
    return this.#handle(work, cookie)()
  }

  /** Does the work now. The returned function sends the response, which arrives at once. */
  serveSlowly(work: Work): () => void {
    const respond = this.#handle(work, this.cookie)
    return () => this.receive(respond())
  }

  #handle(work: Work, cookie: string): () => Reply {
    this.now++
    this.#requests++
    const { session, apply, finish } = this.open(cookie)
    const wrote = work.startsWith('write') ? this.commit() : 0
    if (work === 'write') void session.wrote(at(wrote))
    if (work === 'write-in-scope') void session.wrote(at(wrote), scopeIds('a scope'))
    if (work === 'write-in-doubt') session.causal.doubt()
    if (work.endsWith('read') && session.history.uncertain) session.settle(at(this.lsn), session.causal.doubts)
    if (work === 'monotonic-read') {
      session.setGuarantee('monotonic-reads')
      session.causal.saw(at(this.commit()))
    }
    if (work === 'stream') session.clientTokens.expectLateWrites(30_000)
    if (work === 'log-out') session.end()

    return () => {
      const response = new Headers(work === 'cacheable-read' ? { 'Cache-Control': 'public, max-age=60' } : {})
      apply(response, work === 'socket' ? 101 : 200)
      finish()
      return { lines: response.getSetCookie(), wrote: work === 'write-in-scope' ? 0 : wrote }
    }
  }

  receive({ lines, wrote }: Reply): void {
    this.acknowledged = Math.max(this.acknowledged, wrote)
    for (const line of lines) {
      const expiresAt = this.now + Number(/Max-Age=(\d+)/.exec(line)?.[1]) * 1_000
      this.#jar.set(line.split('=')[0], { pair: line.split(';')[0], expiresAt })
    }
  }

  visit(work: Work): Reply {
    const reply = this.serve(work)
    this.receive(reply)
    return reply
  }

  /** The responses arrive in the worst order: the oldest write comes last. */
  burst(size: number, work: Work = 'write'): void {
    const replies = Array.from({ length: size }, () => this.serve(work))
    for (const reply of replies.reverse()) this.receive(reply)
  }

  get history() {
    return this.open().session.causal.here
  }

  /** Release 0.5.0 reads exactly those cookies that are named after their token. */
  get historyInOldRelease() {
    const tokens = this.pairs.map(pair => pair.split('=')[1]).filter(token => this.pairs.includes(cookieOf(token)))
    return this.db.session(tokens, { user: this.user }).history
  }

  /** Release 0.6.0 asks the primary unless the time in `last` is recent, and that token still has its own cookie. */
  get historyInPreviousRelease() {
    const [, time, token] = /last-.{5}=(\d+)-\w{8}\.([\w-]+)/.exec(this.cookie) ?? []
    const isRecent = this.now - Number(time) < 30_000 && this.pairs.includes(cookieOf(token))
    const tokens = this.tokenCookies.map(pair => pair.split('=')[1])
    return isRecent ? this.db.session(tokens, { user: this.user }).history : UNCERTAIN_HISTORY
  }

  get missesWrite(): boolean {
    const histories = this.acknowledged === 0 ? [] : [this.history, this.historyInOldRelease, this.historyInPreviousRelease]
    return histories.some(({ uncertain, writes }) => !uncertain && !writes.includes(at(this.acknowledged)))
  }
}

describe('an ordinary visitor', () => {
  test.each([undefined, 'ann'])('keeps the exact position for a year, and gets no cookie for it (user: %s)', user => {
    const site = Object.assign(new Site(3), { user })
    site.visit('read')
    const { wrote } = site.visit('write')

    for (const pauseMs of [0, 40_000, MINUTE, 10 * MINUTE, 365 * 24 * 60 * MINUTE]) {
      site.now += pauseMs
      expect(site.history).toMatchObject({ uncertain: false, writes: at(wrote) })
      expect(site.visit('read').lines).toEqual([])
      if (pauseMs >= 10 * MINUTE) site.commit()
    }
  })

  test('who only reads gets no cookie, and never needs the primary', () => {
    const site = new Site()
    site.burst(20, 'read')
    site.now += 10 * MINUTE

    expect(site.cookie).toBe('login=ann')
    expect(site.history).toEqual(EMPTY_HISTORY)
  })

  test('is no burst, however many writes follow each other', () => {
    const site = new Site(3)
    for (let i = 0; i < 100; i++) site.visit('write')

    expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
    expect(site.cookie.length).toBeLessThan(400)
  })

  test('is no burst after four concurrent writes whose responses have all arrived', () => {
    const site = new Site()
    site.burst(MAX_CONCURRENT_TOKENS)
    site.burst(MAX_CONCURRENT_TOKENS)
    expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
  })

  test("is no burst because another host's clock is behind", () => {
    const site = new Site(2)
    for (let i = 0; i < 20; i++) {
      site.now += i % 2 === 0 ? 2_000 : -2_000
      site.visit('write')
      expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
    }
  })

  test('with monotonic reads and a WebSocket is no burst after a page of many requests', () => {
    const site = new Site()
    for (const work of ['write', 'socket'] as const) site.visit(work)
    const replies = Array.from({ length: 12 }, () => site.serve('monotonic-read'))
    for (const reply of replies) site.receive(reply)

    expect(site.tokenCookies).toHaveLength(1)
    expect(site.history).toMatchObject({ uncertain: true, reads: at(site.lsn) })
  })

  test('has none of our cookies after logging out', () => {
    const site = new Site()
    for (const work of ['write', 'read', 'log-out'] as const) site.visit(work)
    expect(site.cookie).toBe('login=ann')
  })

  test('with monotonic reads keeps one token cookie after a page of many requests', () => {
    const site = new Site()
    const replies = Array.from({ length: 12 }, () => site.serve('monotonic-read'))
    for (const reply of replies) site.receive(reply)

    expect(site.tokenCookies).toHaveLength(1)
    expect(site.history).toMatchObject({ uncertain: false, reads: at(site.lsn) })
  })
})

describe('an expired cookie', () => {
  test('of one user is not forgotten because another user has a recent token', () => {
    const site = Object.assign(new Site(), { user: 'ann' })
    site.visit('read')
    const slow = site.serve('write')
    const { wrote } = site.visit('write')
    site.now += 20_000
    site.receive(slow)

    site.now += 45_000
    site.user = 'bob'
    site.visit('write')
    site.user = 'ann'
    const { session } = site.open()
    // The floor for the other user's token needs a later sample.
    site.now++
    expect(session.causal.here.writes.includes(at(wrote))).toBe(true)
  })

  test('is not forgotten by either release after a write that does not include it', () => {
    const site = new Site()
    site.burst(2)
    site.now += MINUTE
    site.visit('write-in-scope')
    expect(site.missesWrite).toBe(false)
  })

  test('is not forgotten if the browser evicts it early', () => {
    const site = new Site()
    site.burst(2)
    site.receive({ lines: site.tokenCookies.map(pair => `${pair}; Max-Age=0`), wrote: 0 })
    expect(site.missesWrite).toBe(false)
  })

  test.each([
    ['a pause', 0, 35_000],
    ['a slow request', 40_000, 0],
  ])('is not forgotten after %s if the browser evicts only that one', (_name, busyMs, pauseMs) => {
    const site = new Site()
    const respond = site.serveSlowly('write')
    site.now += busyMs
    site.visit('write')
    const [evicted] = site.tokenCookies
    respond()

    site.receive({ lines: [`${evicted}; Max-Age=0`], wrote: 0 })
    site.now += pauseMs
    expect(site.missesWrite).toBe(false)
  })

  test('is not forgotten after a response that a proxy has held for minutes', () => {
    const site = new Site()
    const held = site.serve('write')
    site.now += 4 * MINUTE
    site.visit('write')

    site.receive(held)
    site.now += 10 * MINUTE
    expect(site.missesWrite).toBe(false)
  })

  test('is not forgotten after a response that was slow', () => {
    const site = new Site()
    const respond = site.serveSlowly('write')
    site.now += 10 * MINUTE
    site.visit('write')

    respond()
    site.now += MINUTE
    expect(site.missesWrite).toBe(false)
  })

  test('of a WebSocket leaves its announcement behind, under one name', () => {
    const site = new Site(3)
    for (let page = 0; page < 20; page++) {
      const [write, socket] = [site.serve('write'), site.serve('socket')]
      for (const reply of [socket, write]) site.receive(reply)
      site.now += 2 * MINUTE
    }
    expect(site.pairs).toHaveLength(4)

    for (const pauseMs of [23 * 60 * MINUTE, 2 * 60 * MINUTE]) {
      site.acknowledged = site.commit()
      site.now += pauseMs
      expect(site.missesWrite).toBe(false)
    }
  })

  test('is forged in vain without a valid token', () => {
    const site = new Site()
    site.visit('socket')
    site.now += MINUTE
    const forged = site.cookie.replace(/(last-[^;]*)[^;]{4}/, '$1AAAA')
    expect(site.open(forged).session.causal.here).toEqual(EMPTY_HISTORY)
  })
})

describe('a burst', () => {
  test.each([1, 4, 16])("of writes to %i processes stays below nginx's limit", processes => {
    const site = Object.assign(new Site(processes), { user: 'ann' })
    site.burst(1_000)

    expect(site.tokenCookies).toHaveLength(processes * MAX_CONCURRENT_TOKENS + 1)
    expect(site.cookie.length).toBeLessThan(NGINX_REQUEST_BYTES)
    expect(site.missesWrite).toBe(false)
  })

  test("is bounded although the previous host's clock is ahead", () => {
    const site = new Site()
    site.visit('write')
    site.now -= 2_000
    site.burst(150)

    expect(site.tokenCookies.length).toBeLessThanOrEqual(MAX_CONCURRENT_TOKENS + 1)
    expect(site.missesWrite).toBe(false)
  })

  test('of monotonic reads is bounded even if all responses arrive in reverse', () => {
    const site = new Site()
    site.burst(150, 'monotonic-read')
    expect(site.tokenCookies).toHaveLength(MAX_CONCURRENT_READS + 1)
  })

  test('of reads after a stream adds few cookies', () => {
    const site = new Site()
    site.burst(2, 'stream')
    site.burst(150, 'read')
    expect(site.tokenCookies.length).toBeLessThanOrEqual(MAX_CONCURRENT_TOKENS)
  })

  test('of writes is not prolonged by pages with many parallel reads', () => {
    const site = new Site()
    site.burst(20)
    for (let page = 0; page < 5; page++) {
      site.now += 4_000
      site.burst(20, 'read')
    }
    expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
  })

  test('that leaves more cookies than a response can remove does not hide the position of the next write', () => {
    const site = new Site(3)
    const replies = Array.from({ length: 20 }, () => site.serve('write'))
    for (const reply of replies) site.receive(reply)
    site.now += 20_000
    for (const work of ['read', 'write'] as const) site.visit(work)

    expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
  })

  test('across a huge fleet is gone after a minute, and loses no write', () => {
    const site = new Site(300)
    site.burst(300)
    expect(site.cookie.length).toBeGreaterThan(NGINX_REQUEST_BYTES)

    site.now += MINUTE
    expect(site.cookie.length).toBeLessThan(400)
    expect(site.missesWrite).toBe(false)
  })

  test('keeps a write whose shared token a late response removes', () => {
    const site = new Site()
    const before = site.cookie
    for (let i = 0; i <= MAX_CONCURRENT_TOKENS; i++) site.receive(site.serve('write', before))
    const read = site.serve('read')
    site.receive(site.serve('write', before))
    site.receive(read)
    expect(site.tokenCookies).toHaveLength(1)
    expect(site.missesWrite).toBe(false)

    site.now += 10_000
    site.visit('read')
    expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
  })

  test('keeps a write whose cookie expires before that of an older write', () => {
    const site = new Site()
    const respond = site.serveSlowly('write')
    site.visit('write')
    site.now += 40_000
    respond()
    site.now += 30_000

    expect(site.tokenCookies).toHaveLength(1)
    expect(site.missesWrite).toBe(false)
  })
})

describe('old cookies', () => {
  test.each([true, false])('of 0.6.0 keep both of two concurrent writes (confirmed: %s)', isConfirmed => {
    const site = new Site()
    const [early, late] = [site.commit(), site.commit()].map(lsn => site.db.codec.encode({ ...EMPTY_HISTORY, writes: at(lsn) }))
    const stamp = `${site.now}-3fa9c2d1`
    const pairs = [
      `last-${early.slice(3, 8)}=${stamp}.${early}`,
      ...(isConfirmed ? [`seen-${late.slice(3, 8)}=${stamp}.${late}`] : []),
    ]
    site.receive({ lines: pairs.map(pair => `tidemark.${pair}; Max-Age=34560000`), wrote: 0 })

    site.now += MINUTE
    site.commit()
    site.now += MINUTE
    expect(site.history).toMatchObject({ uncertain: false, writes: at(4) })
    expect(site.visit('read').lines).toEqual([])

    site.visit('write')
    expect(site.cookie).not.toContain('seen-')
  })

  function withOldCookies(count: number): Site {
    const site = new Site()
    while (site.lsn < count) site.commit()
    const tokens = Array.from({ length: count }, (_, i) => site.db.codec.encode({ ...EMPTY_HISTORY, writes: at(count - i) }))
    site.receive({ lines: tokens.map(token => `${cookieOf(token)}; Max-Age=34560000`), wrote: count })
    return site
  }

  test('of 0.5.0 are removed by small responses', () => {
    const site = withOldCookies(80)
    for (let i = 0; i < 12; i++) {
      expect(site.visit('read').lines.join().length).toBeLessThan(1_100)
      expect(site.missesWrite).toBe(false)
    }
    expect(site.tokenCookies).toHaveLength(1)
  })

  test('of a 0.5.0 process in the same fleet let both releases return to the replicas', () => {
    const site = new Site()
    site.visit('write')
    const removals = site.pairs.filter(pair => /^tidemark\..{8}=/.test(pair)).map(pair => `${pair}; Max-Age=0`)
    const settled = site.db.codec.encode({ ...EMPTY_HISTORY, writes: at(site.commit()) })
    site.receive({ lines: [...removals, `${cookieOf(settled)}; Max-Age=34560000`], wrote: 0 })

    site.commit()
    site.now += MINUTE
    for (let i = 0; i < 3; i++) site.visit('read')
    expect(site.history.uncertain).toBe(false)
    expect(site.historyInOldRelease.uncertain).toBe(false)
  })

  test('that a logout cannot remove at once leave the session uncertain', () => {
    const site = withOldCookies(20)
    site.visit('log-out')
    expect(site.history.uncertain).toBe(true)
  })

  test('of a rotated secret count until a write replaces them', () => {
    const site = new Site()
    site.burst(2)
    site.deploy(['the next secret of the site', SECRET])
    site.now += MINUTE
    expect(site.missesWrite).toBe(false)

    const count = site.pairs.length
    site.visit('write')
    site.now += MINUTE
    expect(site.pairs).toHaveLength(count)
  })

  test('of unknown secrets do not pile up, and send nobody to the primary', () => {
    const site = new Site()
    for (let restart = 0; restart < 30; restart++) {
      site.deploy(`the random secret of start ${restart}`)
      expect(site.history).toEqual(EMPTY_HISTORY)
      site.visit('write')
      site.visit('read')
      site.now += MINUTE
      expect(site.history.uncertain).toBe(false)
      expect(site.visit('read').lines).toEqual([])
    }
    expect(site.cookie.length).toBeLessThan(1_500)
  })

  test('of an earlier cookie.domain do not keep the browser on the primary', () => {
    const site = new Site()
    site.visit('write')
    site.visit('read')
    site.now += MINUTE
    const stale = site.cookie

    for (const work of ['write', 'read'] as const) site.receive(site.serve(work, `${stale}; ${site.cookie}`))
    site.now += MINUTE
    expect(site.open(`${stale}; ${site.cookie}`).session.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
  })
})

test('no order of requests, responses and expiry loses a write', { timeout: 120_000 }, async () => {
  const work = fc.constantFrom<Work>('read', 'cacheable-read', 'write', 'write', 'write-in-scope', 'write-in-doubt', 'nothing')
  const step = fc.oneof(
    { weight: 3, arbitrary: fc.record({ work }) },
    { weight: 3, arbitrary: fc.record({ arrives: fc.nat(20) }) },
    { weight: 1, arbitrary: fc.record({ waitMs: fc.constantFrom(4_000, 20_000, 29_000, 45_000, MINUTE) }) },
  )
  const plans = fc.array(step, { maxLength: 60, size: 'max' })

  const losesNothing = fc.property(plans, fc.constantFrom(1, 3), fc.constantFrom(undefined, 'ann'), (plan, processes, user) => {
    const site = Object.assign(new Site(processes), { user })
    const inFlight: (() => void)[] = []
    for (const step of plan) {
      if ('work' in step) inFlight.push(site.serveSlowly(step.work))
      else if ('waitMs' in step) site.now += step.waitMs
      else inFlight.splice(step.arrives % inFlight.length, 1)[0]?.()
      expect(site.missesWrite).toBe(false)
    }
  })
  await fc.assert(losesNothing, { numRuns: 200, seed: 1 })
})
