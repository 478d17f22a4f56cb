import { type IncomingMessage, ServerResponse } from 'node:http'
import * as fc from 'fast-check'
import { DEFAULT_LADDER, fastest } from '../../src/core/routing/fastest.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { type Clock, systemClock, type Timer } from '../../src/core/time/clock.ts'
import { tidemark } from '../../src/engines/postgres/tidemark.ts'
import { betweenServices } from '../../src/http/client/services.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import { withConsistency } from '../../src/http/fetch.ts'
import { headersOf } from '../../src/http/frameworks/node-headers.ts'
import { memoryCacheStore } from '../../src/modes/caches/cache-store.ts'
import { fencedCache } from '../../src/modes/caches/fenced-cache.ts'
import { quorum } from '../../src/modes/quorum/quorum.ts'
import { sessionCache } from '../../src/modes/session-cache/session-cache.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import { appliedOn } from '../../src/modes/strategies/applied-on.ts'
import { notReady, stale } from '../../src/modes/strategies/degrade.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { sticky } from '../../src/modes/strategies/sticky.ts'
import { wait } from '../../src/modes/strategies/wait.ts'
import { hostileText } from './hostile-text.ts'
import { FuzzDatabase } from './http-target.ts'
import { mayBeAddress, type OwnAddress, openOwnAddress } from './own-address.ts'
import { type Finding, Tally, type Target } from './target.ts'

type Options = Record<string, unknown>

/** A function that takes options. It must work, or throw {@link ConfigurationError}. */
export interface EntryPoint {
  readonly options: Readonly<Record<string, fc.Arbitrary<unknown>>>
  use(options: Options, clock: CountingClock): unknown
}

type EntryPoints = Readonly<Record<string, EntryPoint>>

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

const noAddress = anything.filter(value => !mayBeAddress(fc.stringify(value)))
const mostlyAddress = (...good: unknown[]) => fc.oneof({ weight: 3, arbitrary: fc.constantFrom(...good) }, noAddress)

/** The options that say where the servers are. Empty addresses lead to the driver's default, which is `own` too. */
function addressOptions({ host, port }: OwnAddress): EntryPoint['options'] {
  const at = `${host}:${port}`
  const urls = [
    `postgres://a@${at}/a`,
    `postgres://a:b@${at}/b`,
    `postgres://${at}`,
    `postgresql://${at}?x=%`,
    `http://${at}`,
    'postgres:',
    '',
  ]
  const options = {
    url: mostlyAddress(...urls),
    config: mostlyAddress({ host, port }, {}),
    pool: mostly(undefined, {}),
    name: mostly('a', 'b', undefined),
    region: mostly('eu'),
    weight: someNumber,
    balanced: mostly(true, false),
  }
  const node = fc.oneof(
    { weight: 4, arbitrary: fc.constantFrom<unknown>(...urls) },
    fc.record(options, { requiredKeys: [] }),
    noAddress,
  )
  const nodes = fc.oneof({ weight: 4, arbitrary: fc.array(node, { maxLength: 3 }) }, noAddress)
  return { primary: node, replicas: nodes, nodes }
}

const rungs = [replica(), wait(), primary(), quorum(2), stale({ maxLagMs: 1 }), sticky(), sessionCache(), notReady()]
const ladder = fc.oneof(
  fc.constant<unknown>(DEFAULT_LADDER),
  fc.subarray<unknown>(rungs),
  fc.array(fc.oneof(fc.constantFrom<unknown>(...rungs), anything), { maxLength: 3 }),
  anything,
)
const SECRET = 'a secret of the fuzzer'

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
  secret: mostly('a secret of the fuzzer', ['a secret of the fuzzer', 'another one of sixteen'], undefined),
  region: mostly('eu', undefined),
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

/** The entry points that connect to servers. */
function connectingTo(own: OwnAddress): EntryPoints {
  const url = `postgres://a@${own.host}:${own.port}/a`
  const authority = mostlyAddress(url, [`http://${own.host}:${own.port}`], async () => 'a', undefined)
  const defaults = { logger: { warn: () => {} }, secret: SECRET, guarantee: 'read-your-writes' }
  return {
    tidemark: {
      options: { ...addressOptions(own), authority, ...TIDEMARK_OPTIONS },
      use: (options, clock) => opened({ ...defaults, ...options, clock }),
    },
    'tidemark, with good nodes': {
      options: { authority, ...TIDEMARK_OPTIONS },
      use: (options, clock) => opened({ ...defaults, nodes: [url], ...options, clock }),
    },
  }
}

/** All other functions that take options from users. */
const OFFLINE: EntryPoints = {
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
    options: { secret: mostly(SECRET, [SECRET]), maxClockSkewMs: someNumber },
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
export async function openConfigurationTarget(only?: EntryPoints): Promise<Target<ConfigurationCase>> {
  const own = await openOwnAddress()
  const entryPoints = only ?? { ...connectingTo(own), ...OFFLINE }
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
      const finding = await own.asDefault(() => refusal(() => entryPoints[entryPoint]!.use(options, clock), entryPoint, seen))
      if (finding !== undefined) return finding

      await untilSettled(() => clock.pending.size === 0 && held().length <= before.length)
      if (clock.pending.size > 0) return { kind: 'crash', message: `${entryPoint} leaves ${clock.pending.size} timers behind` }
      const left = held().slice(before.length)
      return left.length === 0 ? undefined : { kind: 'crash', message: `${entryPoint} leaves behind: ${left.join(', ')}` }
    },
    close: own.close,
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

/** A destroyed socket, and the deadline of the poll that it served, disappear only in a later turn of the event loop. */
async function untilSettled(isSettled: () => boolean): Promise<void> {
  for (let turn = 0; turn < 50 && !isSettled(); turn++) await new Promise(resolve => setTimeout(resolve, 1))
}
