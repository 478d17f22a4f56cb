/** Every function with options refuses an unknown option, and suggests the nearest name. This needs no server. */
import { afterAll, expect, test } from 'vitest'
import { dashboard } from '../src/dashboard/index.ts'
import { postgresTokenStore, Tidemark, tidemark } from '../src/engines/postgres/index.ts'
import {
  appliedOn,
  ConfigurationError,
  fencedCache,
  memoryCacheStore,
  memoryTokenStore,
  notReady,
  primary,
  quorum,
  replica,
  sessionCache,
  stale,
  sticky,
  wait,
} from '../src/index.ts'
import { TokenCodec } from '../src/modes/sessions/token/codec.ts'
import { openTelemetry, prometheus } from '../src/observe/index.ts'
import { redisCacheStore, redisTokenStore } from '../src/stores/redis/index.ts'
import { checkHistory, HistoryRecorder, startCluster } from '../src/testing/index.ts'

const config = {
  guarantee: 'read-your-writes',
  primary: 'postgres://a@127.0.0.1:1/a',
  secret: 'of these tests only, long enough',
  logger: { warn: () => {} },
}
const db = Tidemark.open(config)
db.ready.catch(() => {})
afterAll(() => db.close())
const session = db.session()
const client = { sendCommand: async () => null }

/** As in plain JavaScript, where no compiler objects. */
const cases: Record<string, [use: (options: never) => unknown, wrong: object, meant: string]> = {
  'tidemark()': [tidemark, { ...config, replica: [] }, 'replicas'],
  'Tidemark.open()': [Tidemark.open, { ...config, pollInterval: 5 }, 'pollIntervalMs'],
  'a node': [tidemark, { nodes: [{ url: config.primary, balance: true }] }, 'balanced'],
  'db.addNode()': [options => db.addNode(options), { url: config.primary, wieght: 1 }, 'weight'],
  'the limits of the session cache': [tidemark, { ...config, sessionCache: { maxEntry: 1 } }, 'maxEntries'],
  'db.session()': [options => db.session(undefined, options), { guarante: 'monotonic-reads' }, 'guarantee'],
  'db.canary()': [options => db.canary(options), { every: 1_000 }, 'everyMs'],
  'db.explain()': [options => db.explain(undefined, options), { usr: 'ann' }, 'user'],
  'db.eventual.query()': [options => db.eventual.query('select 1', [], options), { timeout: 5 }, 'timeoutMs'],
  'session.query()': [options => session.query('select 1', [], options), { scopes: 'a' }, 'scope'],
  'session.transaction()': [
    options => session.transaction(async () => {}, options),
    { isolation: 'serializable' },
    'isolationLevel',
  ],
  'replica()': [replica, { maxLag: 5 }, 'maxLagMs'],
  'wait()': [wait, { budget: 5 }, 'budgetMs'],
  'primary()': [primary, { maxInflight: 5 }, 'maxInFlight'],
  'sticky()': [sticky, { maxshare: 5 }, 'maxShare'],
  'sessionCache()': [sessionCache, { ttlms: 5 }, 'ttlMs'],
  'stale()': [stale, { maxLag: 5 }, 'maxLagMs'],
  'notReady()': [notReady, { retryAfter: 5 }, 'retryAfterMs'],
  'quorum()': [options => quorum('majority', options), { allowpartial: true }, 'allowPartial'],
  'appliedOn()': [options => appliedOn('any', options), { onTimeOut: 'return' }, 'onTimeout'],
  'memoryTokenStore()': [memoryTokenStore, { maxUser: 5 }, 'maxUsers'],
  'memoryCacheStore()': [memoryCacheStore, { maxEntry: 5 }, 'maxEntries'],
  'postgresTokenStore()': [postgresTokenStore, { tabel: 'x' }, 'table'],
  'redisTokenStore()': [redisTokenStore, { client, retain: 5 }, 'retainMs'],
  'redisCacheStore()': [redisCacheStore, { client, prefx: 'a' }, 'prefix'],
  'fencedCache()': [options => fencedCache(memoryCacheStore(), options), { tombstone: 5 }, 'tombstoneMs'],
  'cache.get()': [options => fencedCache(memoryCacheStore()).get(session, 'a', async () => 1, options), { scopes: 'a' }, 'scope'],
  TokenCodec: [options => new TokenCodec(options), { secret: config.secret, maxClockSkew: 5 }, 'maxClockSkewMs'],
  'prometheus()': [options => prometheus(db, options), { registry: {} }, 'register'],
  'openTelemetry()': [options => openTelemetry(db, options), { metre: {} }, 'meter'],
  'dashboard()': [options => dashboard(db, options), { maxClient: 1 }, 'maxClients'],
  'startCluster()': [startCluster, { replica: 1 }, 'replicas'],
  'checkHistory()': [options => checkHistory([], options), { rule: [] }, 'rules'],
  HistoryRecorder: [options => new HistoryRecorder(options), { onrecord: () => {} }, 'onRecord'],
}

test.each(Object.entries(cases))('%s', async (_, [use, wrong, meant]) => {
  const error = (await (async () => use(wrong as never))().catch(reason => reason)) as Error
  expect(error).toBeInstanceOf(ConfigurationError)
  expect(error.message).toContain(`did you mean ${meant}?`)
})

test('rules that do not exist are not rules that hold', async () => {
  await expect(checkHistory([], { rules: ['read-your-write' as never] })).rejects.toThrow(/rules must be a list of rules/)
})

test('a pool takes no options, and says so', () => {
  expect(() => db.pool.query('select 1', [], { on: 'primary' } as never)).toThrow(/takes a callback .* and no options/)
})

test('an option that is undefined has its default', () => {
  const monotonic = Tidemark.open({ ...config, name: 'monotonic', guarantee: 'monotonic-reads' })
  monotonic.ready.catch(() => {})
  expect(monotonic.session(undefined, { user: undefined, guarantee: undefined }).guarantee).toBe('monotonic-reads')
  expect(appliedOn('any', { timeoutMs: undefined } as never).timeoutMs).toBe(1_000)
  return monotonic.close()
})
