/** One device, of a known user or of a visitor. It sends requests to any router, several at once, and keeps the tokens. */
import { setTimeout as sleep } from 'node:timers/promises'
import { withConsistency } from '../../src/http/fetch.ts'
import type { AskedGuarantee, OperationRecord } from '../../src/testing/history/record.ts'
import type { Random } from '../random.ts'
import { withCookies } from './cookie-jar.ts'
import { DEADLINE_MS, type Done, type Failed, USER_HEADER, WAYS, type WorkRequest } from './protocol.ts'
import type { Trace } from './trace.ts'

/** Concurrent requests of one device. */
const AT_ONCE = 2
const MOST_PAUSE_MS = 500
/** A device gives up a request after this time. The deadline is over by then, so the request counts as a violation. */
const PATIENCE_MS = 2 * DEADLINE_MS

export interface DeviceOptions {
  readonly name: string
  /** Default: a visitor without a login. */
  readonly user?: string | undefined
  readonly guarantee: Exclude<AskedGuarantee, 'eventual'>
  /**
   * `no token`: the device keeps no token. It only reads, what others have written. `proxy`: it keeps no token either, but also
   * writes. So nothing connects its requests, and each is a session of its own.
   */
  readonly carrier: 'cookie' | 'header' | 'no token' | 'proxy'
  /** The keys that the device reads and writes. */
  readonly keys: readonly string[]
  readonly fetch: typeof globalThis.fetch
  /** The routers' addresses. */
  readonly origins: readonly string[]
  readonly random: Random
  readonly trace: Trace
}

/** The result of a request, with its times. */
interface TimedResponse {
  readonly start: number
  readonly end: number
  readonly body: Done | Failed | 'refused' | 'none'
}

export class Device {
  readonly #options: DeviceOptions
  readonly #fetch: typeof globalThis.fetch
  #written = 0
  #requests = 0

  constructor(options: DeviceOptions) {
    this.#options = options
    const { carrier, fetch, origins } = options
    if (carrier === 'no token' || carrier === 'proxy') this.#fetch = fetch
    else this.#fetch = carrier === 'cookie' ? withCookies(fetch) : withConsistency(fetch, { origins })
  }

  /** Sends requests until the signal aborts, then waits for the running ones. */
  async use(signal: AbortSignal): Promise<void> {
    await Promise.all(
      Array.from({ length: AT_ONCE }, async () => {
        while (!signal.aborted) {
          await this.#next()
          await sleep(this.#options.random.next() * MOST_PAUSE_MS)
        }
      }),
    )
  }

  /** Reads all keys of this device once more. A lost write that was not reported yet must be reported now. */
  async lookOnceMore(): Promise<void> {
    const { guarantee, keys } = this.#options
    await this.#do(guarantee, { way: 'session', reads: keys })
  }

  async #next(): Promise<void> {
    const { random } = this.#options
    // Some users cancel a request, at once or before its deadline.
    const goesAwayMs = random.chance(0.06) ? random.whole(0, 60) : random.chance(0.03) ? random.whole(200, 1_000) : undefined
    await this.#do(...this.#choose(), goesAwayMs)
  }

  async #do(guarantee: AskedGuarantee, request: WorkRequest, goesAwayMs?: number): Promise<void> {
    const { trace, user } = this.#options
    const answer = await this.#send(guarantee, request, AbortSignal.timeout(goesAwayMs ?? PATIENCE_MS))
    const { start, end, body } = answer
    const waitedMs = goesAwayMs === undefined || body !== 'none' ? end - start : undefined
    const { everywhere = false, onReplica = false }: Done = typeof body === 'object' && !('error' in body) ? body : {}
    trace.add(this.#record(guarantee, request, answer, waitedMs), {
      user,
      everywhere,
      onReplica: onReplica && guarantee !== 'eventual',
      waitedMs,
    })
  }

  #choose(): readonly [AskedGuarantee, WorkRequest] {
    const { random, keys, guarantee, carrier } = this.#options
    const [key, another] = random.shuffled(keys).slice(0, 2).sort()
    const some = random.chance(0.3) ? [key!, another!] : [key!]
    const way = random.pick(WAYS)
    if (carrier !== 'no token' && random.chance(0.35))
      return [guarantee, { way, writes: some.map(each => [each, this.#value(each)]) }]
    return [random.chance(0.08) ? 'eventual' : guarantee, { way, reads: some }]
  }

  /** A new value. No value is ever written twice. */
  #value(key: string): string {
    return `${key}=${this.#options.name}.${++this.#written}`
  }

  async #send(guarantee: AskedGuarantee, request: WorkRequest, signal: AbortSignal): Promise<TimedResponse> {
    const { origins, random, user } = this.#options
    const headers = { 'content-type': 'application/json', ...(user !== undefined && { [USER_HEADER]: user }) }
    const url = `${random.pick(origins)}/${guarantee}`
    // Taken before the request reads the tokens: this request knows every answer up to this time.
    const start = performance.now()
    const answered = (body: TimedResponse['body']): TimedResponse => ({ start, end: performance.now(), body })
    try {
      const response = await this.#fetch(url, { method: 'POST', headers, body: JSON.stringify(request), signal })
      return answered((await response.json()) as Done | Failed)
    } catch (error) {
      return answered((error as { readonly code?: unknown }).code === 'ECONNREFUSED' ? 'refused' : 'none')
    }
  }

  /**
   * Records an operation. `waitedMs` is absent if the device cancelled the request.
   *
   * A request without an answer only has to keep its deadline. Its write may have taken effect or not. A report of a loss in the
   * missing answer does not count.
   */
  #record(
    asked: AskedGuarantee,
    { way, writes }: WorkRequest,
    { start, end, body }: TimedResponse,
    waitedMs: number | undefined,
  ): Omit<OperationRecord, 'id'> {
    const { carrier, name, user } = this.#options
    const path = `${way}, ${carrier}${user === undefined ? '' : ', user'}`
    const session = carrier === 'proxy' ? `${name}, request ${++this.#requests}` : name
    const common = { type: 'op', session, start, asked, path, ...(writes && { writes }) } as const
    const late = waitedMs !== undefined && waitedMs > DEADLINE_MS
    if (body === 'none') return { ...common, status: 'unknown', ...(late && { end, deadlineMs: DEADLINE_MS }) }
    const answered = { ...common, end, deadlineMs: DEADLINE_MS }
    if (body === 'refused') return { ...answered, status: 'failed', error: 'connection refused' }
    if ('error' in body) {
      const { certain, error, possiblyLost } = body
      return { ...answered, status: certain ? 'failed' : 'unknown', error, ...(possiblyLost && { reportsLoss: true }) }
    }
    const { reads, replaced, achieved, possiblyLost } = body
    return {
      ...answered,
      status: 'ok',
      ...(reads && { reads }),
      ...(writes && replaced && { writes: writes.map(([key, value], i) => [key, value, replaced[i] ?? null] as const) }),
      // An answer that reports a loss claims no guarantee. But it must still show all writes that are not lost, so omit the
      // claim.
      ...(possiblyLost ? { reportsLoss: true } : achieved && { achieved }),
    }
  }
}
