import { type IncomingMessage, ServerResponse } from 'node:http'
import fc from 'fast-check'
import { memoryCacheStore } from '../../src/core/cache/cache-store.js'
import { fencedCache } from '../../src/core/cache/fenced-cache.js'
import { notReady, stale } from '../../src/core/routing/degrade.js'
import { DEFAULT_LADDER, fastest } from '../../src/core/routing/fastest.js'
import { primary } from '../../src/core/routing/primary.js'
import { quorum } from '../../src/core/routing/quorum.js'
import { replica } from '../../src/core/routing/replica.js'
import { sessionCache } from '../../src/core/routing/session-cache.js'
import { sticky } from '../../src/core/routing/sticky.js'
import { wait } from '../../src/core/routing/wait.js'
import { appliedOn } from '../../src/core/routing/write-policy.js'
import { memoryTokenStore } from '../../src/core/store/token-store.js'
import { type Clock, systemClock, type Timer } from '../../src/core/support/clock.js'
import { ConfigurationError } from '../../src/core/support/errors.js'
import { TokenCodec } from '../../src/core/token/codec.js'
import { tidemark } from '../../src/engines/postgres/database.js'
import { betweenServices } from '../../src/http/client/services.js'
import { tokenExchange } from '../../src/http/exchange.js'
import { withConsistency } from '../../src/http/fetch.js'
import { headersOf } from '../../src/http/frameworks/node-headers.js'
import { hostileText } from './hostile-text.js'
import { FuzzDatabase } from './http-target.js'
import { type Finding, Tally, type Target } from './target.js'

type Options = Record<string, unknown>

/** A function that takes options. It must work, or throw {@link ConfigurationError}. */
export interface EntryPoint {
  readonly options: Readonly<Record<string, fc.Arbitrary<unknown>>>
  use(options: Options, clock: CountingClock): unknown
}

/** A clock that counts the timers that are still running. */
export class CountingClock implements Clock {
  readonly pending = new Set<object>()
  readonly now = systemClock.now
  readonly wallNow = systemClock.wallNow
  readonly random = systemClock.random

  setTimer(callback: () => void, delayMs: number, options?: { readonly keepAlive?: boolean }): Timer {
    const key = {}
    this.pending.add(key)
    const timer = systemClock.setTimer(
      () => {
        this.pending.delete(key)
        callback()
      },
      delayMs,
      options,
    )
    const cancel = () => {
      this.pending.delete(key)
      timer.cancel()
    }
    return { cancel }
  }
}

const number = fc.oneof(
  fc.constantFrom(0, -0, -1, 1, 0.5, 1e9, 2 ** 31, 2 ** 53, Number.NaN, Number.POSITIVE_INFINITY, Number.NEGATIVE_INFINITY),
  fc.integer({ min: 1, max: 10_000 }),
  fc.double(),
)
const anything = fc.oneof(
  number,
  hostileText.filter(text => text.length < 1_000),
  fc.anything({ withBigInt: true, withNullPrototype: true, withDate: true, withMap: true, withTypedArray: true }),
  fc.constantFrom<unknown>(null, true, false, 5n, Symbol('x'), () => 1, [], {}, [null], Object.create(null), new Proxy({}, {})),
)
/** Mostly valid values, so that cases also get past the first check. */
const mostly = (...good: unknown[]) => fc.oneof({ weight: 3, arbitrary: fc.constantFrom(...good) }, anything)
const someNumber = fc.oneof({ weight: 2, arbitrary: number }, anything)
const text = fc.oneof(
  hostileText.filter(each => each.length < 1_000),
  anything,
)

/** No server listens on port 1, so connections are refused at once. */
const URLS = [
  'postgres://a@127.0.0.1:1/a',
  'postgres://a:b@127.0.0.1:1/b',
  'postgres://127.0.0.1:1',
  'postgresql://127.0.0.1:1?x=%',
  'http://x',
  'postgres:',
  '',
]
const node = fc.oneof(
  { weight: 4, arbitrary: fc.constantFrom<unknown>(...URLS) },
  fc.record(
    {
      url: mostly(...URLS),
      config: mostly({ host: '127.0.0.1', port: 1 }, {}),
      pool: mostly(undefined, {}),
      name: mostly('a', 'b', undefined),
      region: mostly('eu'),
      weight: someNumber,
      balanced: mostly(true, false),
    },
    { requiredKeys: [] },
  ),
  anything,
)
const nodes = fc.oneof({ weight: 4, arbitrary: fc.array(node, { maxLength: 3 }) }, anything)
const rungs = [replica(), wait(), primary(), quorum(2), stale({ maxLagMs: 1 }), sticky(), sessionCache(), notReady()]
const ladder = fc.oneof(
  fc.constant<unknown>(DEFAULT_LADDER),
  fc.subarray<unknown>(rungs),
  fc.array(fc.oneof(fc.constantFrom<unknown>(...rungs), anything), { maxLength: 3 }),
  anything,
)
const fixed = { nodes: ['postgres://a@127.0.0.1:1/a'], secret: 'a secret of the fuzzer' }

const numbers = (...names: string[]) => Object.fromEntries(names.map(name => [name, someNumber]))
const acknowledge = { timeoutMs: someNumber, onTimeout: mostly('error', 'return') }
const cookie = fc.oneof(
  fc.record(
    {
      name: text,
      domain: text,
      path: text,
      sameSite: mostly('lax', 'none'),
      secure: mostly(true, 'auto'),
      maxAgeSeconds: someNumber,
    },
    { requiredKeys: [] },
  ),
  anything,
)

const TIDEMARK_OPTIONS = {
  primary: node,
  replicas: nodes,
  nodes,
  secret: mostly('a secret of the fuzzer', ['a secret of the fuzzer', 'another one of sixteen'], undefined),
  region: mostly('eu', undefined),
  authority: mostly('postgres://a@127.0.0.1:1/a', ['http://127.0.0.1:1'], async () => 'a', undefined),
  preset: mostly('fastest', 'quorum', 'leader-reads', '__proto__', 'toString'),
  ladder,
  writePolicy: mostly(quorum(2), appliedOn('any'), appliedOn('eu'), undefined),
  scopes: mostly('tables', undefined),
  lostWrites: mostly('error', 'reissue'),
  sessionCache: fc.oneof(fc.record(numbers('maxSessions', 'maxEntries'), { requiredKeys: [] }), anything),
  guarantee: mostly('read-your-writes', 'monotonic-reads'),
  store: mostly(memoryTokenStore(), undefined),
  pool: mostly({ max: 2 }, undefined),
  logger: mostly({ warn: () => {} }, undefined),
  ...numbers('storeTimeoutMs', 'pollIntervalMs', 'pollTimeoutMs', 'connectTimeoutMs', 'maxWaiting'),
}

/** All functions that take options from users. */
export const ENTRY_POINTS: Readonly<Record<string, EntryPoint>> = {
  tidemark: {
    options: TIDEMARK_OPTIONS,
    use: (options, clock) => opened({ logger: { warn: () => {} }, secret: fixed.secret, ...options, clock }),
  },
  'tidemark, with good nodes': {
    options: Object.fromEntries(Object.entries(TIDEMARK_OPTIONS).filter(([name]) => !/^(primary|replicas|nodes)$/.test(name))),
    use: (options, clock) => opened({ logger: { warn: () => {} }, ...fixed, ...options, clock }),
  },
  session: {
    options: { user: mostly('ann', undefined), guarantee: mostly('monotonic-reads', undefined) },
    use: options => new FuzzDatabase().session(undefined, options).token(),
  },
  fastest: { options: numbers('maxInFlight', 'turnMs', 'maxLagMs'), use: options => fastest(options) },
  replica: { options: numbers('maxLagMs'), use: options => replica(options) },
  wait: { options: numbers('budgetMs'), use: options => wait(options) },
  primary: { options: numbers('maxInFlight', 'turnMs'), use: options => primary(options) },
  sticky: { options: { to: mostly('node', 'region'), ...numbers('maxShare', 'maxInFlight') }, use: options => sticky(options) },
  sessionCache: { options: numbers('ttlMs'), use: options => sessionCache(options) },
  stale: { options: numbers('maxLagMs'), use: options => stale(options as never) },
  notReady: { options: numbers('retryAfterMs'), use: options => notReady(options) },
  quorum: {
    options: { size: mostly('majority', 1, 2), allowPartial: mostly(true, false), remoteApply: mostly(true), ...acknowledge },
    use: ({ size, ...options }) => quorum(size as never, options),
  },
  appliedOn: {
    options: { where: text, ...acknowledge },
    use: ({ where, ...options }) => appliedOn(where as never, options as never),
  },
  TokenCodec: {
    options: { secret: mostly(fixed.secret, [fixed.secret]), maxClockSkewMs: someNumber },
    use: options => used(new TokenCodec(options as never)),
  },
  memoryTokenStore: { options: numbers('maxUsers', 'retainMs'), use: options => memoryTokenStore(options) },
  memoryCacheStore: { options: numbers('maxEntries'), use: options => memoryCacheStore(options) },
  fencedCache: {
    options: numbers('ttlMs', 'jitter', 'tombstoneMs', 'storeTimeoutMs', 'maxLoads'),
    use: options => fencedCache(memoryCacheStore(), options),
  },
  tokenExchange: {
    options: { carrier: mostly('auto', 'cookie', 'both'), header: text, cookie, guarantee: mostly('monotonic-reads'), ladder },
    use: options => answered(options),
  },
  withConsistency: {
    options: { origins: fc.oneof(fc.array(text), mostly(['http://a'])), header: text, storage: mostly(undefined) },
    use: options => withConsistency(fetch, options as never),
  },
  betweenServices: {
    options: { origins: fc.oneof(fc.array(text), mostly(['http://a'])), header: text },
    use: options => betweenServices({ currentSession: undefined }, options as never),
  },
}

async function opened(options: Options): Promise<void> {
  const db = await tidemark(options as never)
  await db.close()
}

/** If the constructor accepts the options, the codec must work. */
function used(codec: TokenCodec): void {
  codec.decode(codec.encode(new FuzzDatabase().session().history))
}

/** If `tokenExchange` accepts the options, its headers must be valid. */
function answered(options: Options): void {
  const open = tokenExchange(new FuzzDatabase(), options)
  const exchange = open({ get: () => null }, { user: 'ann' })
  exchange.session.causal.doubt()
  const response = new ServerResponse({ method: 'GET' } as IncomingMessage)
  exchange.apply(headersOf(response))
}

interface ConfigurationCase {
  readonly entryPoint: string
  readonly options: Options
}

/**
 * Calls functions with wrong options. Each option must be refused with a clear message, or work. No timer or socket may remain.
 */
export function configurationTarget(entryPoints = ENTRY_POINTS): Target<ConfigurationCase> {
  const seen = new Tally()
  const cases = Object.entries(entryPoints).map(([entryPoint, { options }]) =>
    fc.record({
      entryPoint: fc.constant(entryPoint),
      options: fc.record(options, { requiredKeys: [] }) as fc.Arbitrary<Options>,
    }),
  )
  return {
    name: 'configuration',
    seen,
    deadlineMs: 10_000,
    cases: fc.oneof(...cases),
    async check({ entryPoint, options }) {
      const clock = new CountingClock()
      const before = held()
      const finding = await refusal(() => entryPoints[entryPoint]!.use(options, clock), entryPoint, seen)
      if (finding !== undefined) return finding
      if (clock.pending.size > 0) return { kind: 'crash', message: `${entryPoint} leaves ${clock.pending.size} timers behind` }
      const left = await leftBehind(before)
      return left.length === 0 ? undefined : { kind: 'crash', message: `${entryPoint} leaves behind: ${left.join(', ')}` }
    },
    async close() {},
  }
}

async function refusal(use: () => unknown, entryPoint: string, seen: Tally): Promise<Finding | undefined> {
  try {
    await use()
    seen.count(`${entryPoint}: works`)
    return undefined
  } catch (error) {
    if (!(error instanceof ConfigurationError)) throw error
    seen.count(`${entryPoint}: refused`)
    if (error.message.length >= 20) return undefined
    return { kind: 'crash', message: `the message of ${entryPoint} is too short: ${error.message}` }
  }
}

/** The sockets and servers that keep this process alive. */
function held(): string[] {
  return process.getActiveResourcesInfo().filter(name => /TCP|Pipe|TLS|DNS|GetAddrInfo/i.test(name))
}

/** Waits a moment first, since a destroyed socket disappears only in a later turn of the event loop. */
async function leftBehind(before: readonly string[]): Promise<string[]> {
  for (let turn = 0; turn < 50 && held().length > before.length; turn++) await new Promise(resolve => setTimeout(resolve, 1))
  return held().slice(before.length)
}
