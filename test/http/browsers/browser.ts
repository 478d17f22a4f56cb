/** A browser with a real cookie jar. It checks each response: no write is missed silently, and the cookies stay small. */
import assert from 'node:assert/strict'
import { Cookie, CookieJar } from 'tough-cookie'
import { vi } from 'vitest'
import type { SimulatedSession } from '../../../proof/simulated/simulated-session.ts'
import type { Outcome } from '../../../src/core/events/outcome.ts'
import { TidemarkError } from '../../../src/core/support/errors.ts'
import { LATE_WRITES_MS, MINUTE, type Request, type Site, SOCKET_WRITES_MS } from './site.ts'

const URL = 'http://localhost/'
const NGINX_REQUEST_BYTES = 8_192
/** Half of what nginx allows for all headers of a response. */
const MAX_RESPONSE_BYTES = 2_048
const MAX_BYTES_AFTER_A_MINUTE = 450
/** Covers the middleware's own margin, the period of a burst's shared token, and the hosts' clocks. */
const ANNOUNCEMENT_MARGIN_MS = 15_000

export interface Page {
  /** `undefined`: the read has failed. */
  readonly outcome: Outcome | undefined
  readonly setCookies: readonly string[]
  /** The request had the tokens of concurrent responses, which a response may merge into one. */
  readonly hadSeveralTokens: boolean
}

interface Socket {
  readonly session: SimulatedSession
  readonly user: string | undefined
  readonly openedAt: number
  isRunning(): boolean
}

export class Browser {
  user: string | undefined
  /** Until when a socket, a stream or a burst of this browser may write. */
  announcedUntil = Number.NEGATIVE_INFINITY
  /** When the last cookie arrived. */
  changedAt = Number.NEGATIVE_INFINITY
  /** A burst keeps no exact positions, so a new timeline makes its writes count as possibly lost (docs/reference/limits.md). */
  mayReportLoss = false
  /** Why the last failed statement has failed. */
  lastError = ''
  readonly counts = { pages: 0, writes: 0, socketWrites: 0, readsOnReplicas: 0 }
  readonly #site: Site
  readonly #jar = new CookieJar()
  /** The keys of the acknowledged writes, by user. */
  readonly #written = new Map<string | undefined, string[]>()
  #sockets: Socket[] = []

  constructor(site: Site) {
    this.#site = site
    this.user = site.login === 'none' ? undefined : 'ann'
    this.#jar.setCookieSync(`login=${site.uniqueName()}`, URL)
  }

  /** Reads what the user has written. */
  async loadPage(): Promise<Page> {
    const site = this.#site
    const request = this.#request('GET')
    const keys = this.#written.get(request.user)?.slice(-40) ?? []
    await this.#travel()

    const { session, apply, finish } = site.open(request)
    const rows = await this.#unlessDown(session.read(['job', ...keys]))
    const outcome = rows && session.lastOutcome
    const setCookies = headersOf(apply)
    finish()

    this.counts.pages++
    if (outcome !== undefined) this.#checkRead(outcome, rows!.slice(1))
    await this.#receive(setCookies)

    // One cookie with such a name is the fallback.
    return { outcome, setCookies, hadSeveralTokens: (request.cookie.match(/tidemark\.[\w-]{8}=/g)?.length ?? 0) > 2 }
  }

  #checkRead({ guarantee, possiblyLost, rung }: Outcome, rows: readonly { key: string; value: unknown }[]): void {
    if (rung === 'replica') this.counts.readsOnReplicas++
    assert(!possiblyLost || this.mayReportLoss, 'false report of a lost write')

    const missed = rows.filter(({ value }) => value === null).map(({ key }) => key)
    if (guarantee !== 'eventual' || possiblyLost) assert(missed.length === 0, `silently missed writes: ${missed}`)
    else assert(this.#site.isDown, 'weaker guarantee without an outage')
  }

  /** `whileBusy`: what happens between the write and the response. A scoped write makes only reads of that scope wait. */
  async post({ whileBusy = async () => {}, isScoped = false } = {}): Promise<void> {
    const request = this.#request('POST')
    await this.#travel()

    const { session, apply, finish } = this.#site.open(request)
    const key = await this.#write(session, isScoped)
    await whileBusy()
    const setCookies = headersOf(apply)
    finish()

    await this.#receive(setCookies)
    this.#acknowledge(request.user, key)
  }

  /** A POST that writes after its headers. */
  async postStreamed(): Promise<void> {
    const request = this.#request('POST')
    await this.#travel()

    const { session, apply, finish } = this.#site.open(request)
    this.announce(LATE_WRITES_MS)
    await this.#receive(headersOf(headers => apply(headers, 200, { streams: true })))

    await this.#site.pause(this.#site.random.between(0, LATE_WRITES_MS - 4_000))
    this.#acknowledge(request.user, await this.#write(session))
    finish()
  }

  async openSocket(): Promise<void> {
    const request = this.#request('GET')
    await this.#travel()

    const { session, apply, isRunning } = this.#site.open(request)
    const socket = { session, user: request.user, openedAt: this.#site.now, isRunning }
    this.announce(SOCKET_WRITES_MS)
    await this.#receive(headersOf(headers => apply(headers, 101)))
    this.#sockets.push(socket)
  }

  /** Does nothing without an open socket. */
  async writeOnSocket(): Promise<void> {
    const { now, random } = this.#site
    this.#sockets = this.#sockets.filter(({ openedAt, isRunning }) => isRunning() && now < openedAt + SOCKET_WRITES_MS - 4_000)
    if (this.#sockets.length === 0) return

    const { session, user } = random.pick(this.#sockets)
    this.#acknowledge(user, await this.#write(session))
    this.counts.socketWrites++
  }

  async logOut(): Promise<void> {
    const { session, apply, finish } = this.#site.open(this.#request('POST'))
    session.end()
    this.#sockets = []
    await this.#receive(headersOf(apply))
    finish()
  }

  announce(ms: number): void {
    this.announcedUntil = Math.max(this.announcedUntil, this.#site.now + ms + ANNOUNCEMENT_MARGIN_MS)
  }

  async #write(session: SimulatedSession, isScoped = false): Promise<string | undefined> {
    const key = this.#site.uniqueName()
    const rows = await this.#unlessDown(session.write([[key, 'written']], { scope: isScoped ? key : undefined }))
    return rows && key
  }

  #acknowledge(user: string | undefined, key: string | undefined): void {
    if (key === undefined) return
    this.#written.set(user, [...(this.#written.get(user) ?? []), key])
    this.counts.writes++
  }

  /** A statement may fail only during an outage. */
  async #unlessDown<T>(statement: Promise<T>): Promise<T | undefined> {
    try {
      return await statement
    } catch (error) {
      if (!this.#site.isDown || !(error instanceof TidemarkError)) throw error
      this.lastError = error.message
      return undefined
    }
  }

  /** A browser takes its cookies when a request is made. */
  #request(method: Request['method']): Request {
    const { now } = this.#site
    vi.setSystemTime(now)
    const cookie = this.#jar.getCookieStringSync(URL)

    const limit = now > this.changedAt + MINUTE ? MAX_BYTES_AFTER_A_MINUTE : NGINX_REQUEST_BYTES
    assert(cookie.length < limit, `too many bytes in a request: ${cookie}`)
    return { method, cookie, user: this.user }
  }

  async #receive(setCookies: readonly string[]): Promise<void> {
    assert(setCookies.join().length < MAX_RESPONSE_BYTES, 'too many bytes in a response')
    await this.#travel()

    const { now } = this.#site
    vi.setSystemTime(now)
    for (const line of setCookies) {
      // tough-cookie counts Max-Age from a cookie's last use, and browsers from its arrival.
      const cookie = Cookie.parse(line)!
      cookie.expires = new Date(now + Number(cookie.maxAge) * 1_000)
      cookie.maxAge = null
      this.#jar.setCookieSync(cookie, URL)
      this.changedAt = now
    }
  }

  /** Messages overtake each other. */
  #travel(): Promise<void> {
    const { random } = this.#site
    return this.#site.sleep(random.between(5, random.chance(0.1) ? 500 : 100))
  }
}

function headersOf(apply: (headers: Headers) => void): readonly string[] {
  const headers = new Headers()
  apply(headers)
  return headers.getSetCookie()
}
