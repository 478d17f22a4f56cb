/** The arguments of `lasting-cookies.ts` and `bursts.ts`, with a fleet of processes and a browser whose cookies expire. */
import fc from 'fast-check'
import { describe, expect, test } from 'vitest'
import { Position } from '../../src/core/position/position.js'
import { systemClock } from '../../src/core/support/clock.js'
import { EMPTY_HISTORY } from '../../src/core/token/history.js'
import { MAX_CONCURRENT_TOKENS } from '../../src/http/cookies/bursts.js'
import { tokenExchange } from '../../src/http/exchange.js'
import { cookieOf, isLastingLine, SECRET, TestDatabase } from './kit.js'

const at = (lsn: number) => Position.at('7000000000000000001/1', BigInt(lsn))
const NGINX_REQUEST_BYTES = 8_192
const MINUTE = 60_000

type Work = 'read' | 'cacheable-read' | 'streamed-read' | 'write' | 'write-in-doubt' | 'stream' | 'log-out' | 'nothing'
interface Reply {
  readonly lines: readonly string[]
  /** The LSN of the write that the response acknowledges, or 0. */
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

  constructor(processes = 1) {
    this.deploy(SECRET, processes)
  }

  deploy(secret: string | readonly string[], processes = 1): void {
    const clock = { ...systemClock, wallNow: () => this.now }
    this.#fleet = Array.from({ length: processes }, () => new TestDatabase({ clock, secret }))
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
    this.now++
    this.#requests++
    const { session, apply, finish } = this.open(cookie)
    const read = () => session.history.uncertain && session.settle(at(this.lsn), session.causal.doubts)
    const wrote = work.startsWith('write') ? ++this.lsn : 0
    if (work === 'write') void session.wrote(at(wrote))
    if (work === 'write-in-doubt') session.causal.doubt()
    if (work === 'read' || work === 'cacheable-read') read()
    if (work === 'stream') session.expectLateWrites(30_000)
    if (work === 'log-out') session.end()

    const response = new Headers(work === 'cacheable-read' ? { 'Cache-Control': 'public, max-age=60' } : {})
    apply(response)
    if (work === 'streamed-read') read()
    finish()
    return { lines: response.getSetCookie(), wrote }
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
    return this.open().session.history
  }

  /** Release 0.5.0 reads exactly those cookies that are named after their token. */
  get historyInOldRelease() {
    const tokens = this.pairs.map(pair => pair.split('=')[1]).filter(token => this.pairs.includes(cookieOf(token)))
    return this.db.session(tokens, { user: this.user }).history
  }

  get missesWrite(): boolean {
    const histories = this.acknowledged === 0 ? [] : [this.history, this.historyInOldRelease]
    return histories.some(({ uncertain, writes }) => !uncertain && !writes.includes(at(this.acknowledged)))
  }
}

describe('an ordinary visitor', () => {
  test('keeps the exact position for a year, if a request has followed the write', () => {
    const site = new Site(3)
    site.visit('write')
    expect(site.visit('read').lines).toEqual([expect.stringMatching(/^tidemark\.seen-/)])

    site.now += 365 * 24 * 60 * MINUTE
    expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
    expect(site.visit('read').lines).toEqual([])
  })

  test.each([undefined, 'ann'])('who left right after the write asks the primary only once (user: %s)', user => {
    const site = Object.assign(new Site(), { user })
    site.visit('write')
    site.now += MINUTE
    expect(site.history).toMatchObject({ uncertain: true, writes: at(site.lsn) })
    expect(site.open().session.needsOf()).toMatchObject({ reason: 'no-token', primary: 'last-rung', fallsBack: false })

    site.visit('read')
    site.now += 10 * MINUTE
    expect(site.history.uncertain).toBe(false)
  })

  test.each(['cacheable-read', 'streamed-read'] as const)('returns to the replicas after a %s, which sets no cookie', work => {
    const site = new Site()
    site.burst(2)
    site.now += MINUTE

    expect(site.visit(work).lines).toEqual([])
    expect(site.history).toMatchObject({ uncertain: false, writes: at(site.lsn) })
    expect(site.open().session.needsOf().reason).toBeUndefined()
    expect(site.visit('nothing').lines).toEqual([expect.stringMatching(/^tidemark\.seen-/)])

    site.burst(2)
    site.now += MINUTE
    expect(site.history.uncertain).toBe(true)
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

  test('has none of our cookies after logging out', () => {
    const site = new Site()
    for (const work of ['write', 'read', 'log-out'] as const) site.visit(work)
    expect(site.cookie).toBe('login=ann')
  })

  test('gets few confirmations for parallel reads', () => {
    const site = new Site()
    site.visit('write')
    const lines = Array.from({ length: 50 }, () => site.serve('read').lines)
    expect(lines.flat()).toHaveLength(MAX_CONCURRENT_TOKENS)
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
    const slow = site.serve('write')
    site.visit('write')
    site.now += 40_000
    site.receive(slow)
    site.now += 30_000

    expect(site.tokenCookies).toHaveLength(1)
    expect(site.missesWrite).toBe(false)
  })
})

describe('old cookies', () => {
  function withOldCookies(count: number): Site {
    const site = new Site()
    site.lsn = count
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
    const settled = site.db.codec.encode({ ...EMPTY_HISTORY, writes: at(++site.lsn) })
    site.receive({ lines: [...removals, `${cookieOf(settled)}; Max-Age=34560000`], wrote: 0 })

    site.lsn++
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

test('no order of requests, responses and expiry loses a write', { timeout: 120_000 }, () => {
  const work = fc.constantFrom<Work>('read', 'cacheable-read', 'write', 'write', 'write-in-doubt', 'nothing')
  const step = fc.oneof(
    { weight: 3, arbitrary: fc.record({ work }) },
    { weight: 3, arbitrary: fc.record({ arrives: fc.nat(20) }) },
    { weight: 1, arbitrary: fc.record({ waitMs: fc.constantFrom(4_000, 20_000, 29_000, 45_000, MINUTE) }) },
  )
  const plans = fc.array(step, { maxLength: 60, size: 'max' })

  const losesNothing = fc.property(plans, fc.constantFrom(1, 3), fc.constantFrom(undefined, 'ann'), (plan, processes, user) => {
    const site = Object.assign(new Site(processes), { user })
    const inFlight: Reply[] = []
    for (const step of plan) {
      if ('work' in step) inFlight.push(site.serve(step.work))
      else if ('waitMs' in step) site.now += step.waitMs
      else if (inFlight.length > 0) site.receive(inFlight.splice(step.arrives % inFlight.length, 1)[0])
      expect(site.missesWrite).toBe(false)
    }
  })
  fc.assert(losesNothing, { numRuns: 500, seed: 1 })
})
