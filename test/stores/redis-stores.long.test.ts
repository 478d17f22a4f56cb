import { Redis as Redis6 } from 'ioredis'
import { Command, Redis } from 'ioredis5'
import * as redis6 from 'redis'
import * as redis5 from 'redis5'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { Position } from '../../src/core/position/position.ts'
import { ConfigurationError } from '../../src/core/support/errors.ts'
import { userKey } from '../../src/modes/sessions/store/user-key.ts'
import { type RedisClient, redisCacheStore, redisTokenStore } from '../../src/stores/redis/index.ts'
import { until } from '../support/database.ts'
import { type RedisServer, redisMissing, startRedis, startSentinel } from '../support/redis-server.ts'
import { describeCacheStore } from './cache-store-contract.ts'
import { describeTokenStore } from './token-store-contract.ts'

const A1 = Position.at('a', 1n)
const A9 = Position.at('a', 9n)

if (redisMissing !== undefined) console.warn(`test/stores/redis-stores.long.test.ts: ${redisMissing}`)

interface Connected {
  readonly client: RedisClient
  close(): void
}

const CLIENTS: Record<string, (url: string) => Promise<Connected>> = {
  'redis 5': async url => ofRedis(await redis5.createClient({ url }).on('error', ignore).connect()),
  'redis 6': async url => ofRedis(await redis6.createClient({ url }).on('error', ignore).connect()),
  'ioredis 5': async url => ofIoredis(new Redis(url).on('error', ignore)),
  'ioredis 6': async url => ofIoredis(new Redis6(url).on('error', ignore)),
}
const ignore = () => {}
const ofRedis = (client: RedisClient & { destroy(): void }) => ({ client, close: () => client.destroy() })
const ofIoredis = (client: Redis | Redis6) => ({ client, close: () => client.disconnect() })

/** That version finds no keys in a command whose name is in upper case. */
function callAsInIoredis58(this: Redis, name: string, ...args: string[]) {
  const findsKeys = name === name.toLowerCase()
  const command = new Command(name, args, { replyEncoding: 'utf8', keyPrefix: findsKeys ? (this.options.keyPrefix ?? '') : '' })
  if (!findsKeys) command.getKeys = () => []
  return this.sendCommand(command)
}

test.each(['', '{', 'a}b'])('the prefix %j is refused', prefix => {
  const client = { sendCommand: async () => undefined }
  expect(() => redisTokenStore({ client, prefix })).toThrow(ConfigurationError)
})

describe.skipIf(redisMissing !== undefined)(`on a real server${redisMissing === undefined ? '' : ` (${redisMissing})`}`, () => {
  const opened: { close(): void | Promise<void> }[] = []
  const keep = <T extends { close(): void | Promise<void> }>(each: T): T => {
    opened.push(each)
    return each
  }
  let server: RedisServer
  /** Speaks the protocol of Redis Cluster: refuses a script whose keys are not all in one slot. */
  let clusterServer: RedisServer
  let admin: Redis
  let prefixes = 0
  const newPrefix = () => `test ${prefixes++}:`

  beforeAll(async () => {
    server = keep(await startRedis())
    clusterServer = keep(await startRedis('--cluster-enabled', 'yes', '--cluster-announce-ip', '127.0.0.1'))
    admin = new Redis(server.url)
    keep({ close: () => admin.disconnect() })
    const clusterAdmin = new Redis(clusterServer.url)
    keep({ close: () => clusterAdmin.disconnect() })
    await clusterAdmin.call('CLUSTER', 'ADDSLOTSRANGE', '0', '16383')
    while (!String(await clusterAdmin.call('CLUSTER', 'INFO')).includes('cluster_state:ok')) await clusterAdmin.ping()
  })
  afterAll(async () => {
    for (const each of opened.reverse()) await each.close()
  })

  for (const [name, connect] of Object.entries(CLIENTS)) {
    const connected = async (url: string) => ({ client: keep(await connect(url)).client })
    const unreachable = async () => {
      const gone = keep(await startRedis())
      const options = await connected(gone.url)
      await gone.stop()
      return { ...options, timeoutMs: 200 }
    }
    for (const where of ['one server', 'a cluster']) {
      const open = () => connected(where === 'one server' ? server.url : clusterServer.url)
      describeTokenStore(`redisTokenStore, ${name}, ${where}`, {
        async open(options) {
          const prefix = newPrefix()
          const [one, two] = [await open(), await open()]
          return [redisTokenStore({ ...one, prefix, ...options }), redisTokenStore({ ...two, prefix, ...options })]
        },
        openBroken: async () => redisTokenStore(await unreachable()),
      })
      describeCacheStore(`redisCacheStore, ${name}, ${where}`, {
        async open() {
          const prefix = newPrefix()
          return [redisCacheStore({ ...(await open()), prefix }), redisCacheStore({ ...(await open()), prefix })]
        },
        openBroken: async () => redisCacheStore(await unreachable()),
      })
    }

    test(`${name}: a script that the server has forgotten is sent again`, async () => {
      const store = redisTokenStore({ ...(await connected(server.url)), prefix: newPrefix() })
      await store.raise('ann', A1)
      await admin.script('FLUSH')
      await store.raise('ann', A9)
      await admin.script('FLUSH')
      expect(await store.get('ann')).toEqual(A9)
    })

    test(`${name}: positions from before a restart of the server count as unknown, because newer ones may be lost`, async () => {
      const own = keep(await startRedis('--appendonly', 'yes', '--appendfsync', 'always'))
      const store = redisTokenStore(await connected(own.url))
      await store.raise('ann', A9)
      await own.stop()
      await own.restart()
      const again = redisTokenStore(await connected(own.url))
      const look = new Redis(own.url)
      keep({ close: () => look.disconnect() })
      // Control: it has come back with its data.
      expect(await look.keys('*user:*')).toHaveLength(1)
      expect(await again.get('ann')).toBeUndefined()
      await again.raise('ann', Position.at('a', 10n))
      expect(await again.get('ann')).toEqual(Position.at('a', 10n))
    })
  }

  test.each([5, 6])('redis %i: createSentinel() and createCluster() work as they are', async version => {
    const { createSentinel, createCluster } = (version === 5 ? redis5 : redis6) as typeof redis6
    const sentinel = keep(await startSentinel('main', server))
    const clients = [
      createSentinel({ name: 'main', sentinelRootNodes: [{ host: '127.0.0.1', port: sentinel.port }] }),
      createCluster({ rootNodes: [{ url: clusterServer.url }] }),
    ]
    for (const client of clients) {
      client.on('error', () => {})
      await client.connect()
      keep({ close: () => client.destroy() })
      const store = redisTokenStore({ client, prefix: newPrefix() })
      await store.raise('ann', A9)
      expect(await store.get('ann')).toEqual(A9)
    }
  })

  const connectTo = ({ url }: RedisServer, username?: string) => {
    const client = new Redis(url, { enableReadyCheck: false, ...(username && { username, password: 'secret' }) })
    client.on('error', () => {})
    keep({ close: () => client.disconnect() })
    return client
  }
  /** A server with a store whose user has these rights. */
  const startWith = async (rights: string) => {
    const user = ['--user', 'app', 'on', '>secret', '~*', ...rights.split(' ')]
    const own = keep(await startRedis('--repl-diskless-sync-delay', '0', ...user))
    const admin = connectTo(own)
    const follow = async ({ port }: RedisServer) => {
      await admin.replicaof('127.0.0.1', port)
      await until(async () => (await admin.info('replication')).includes('master_link_status:up'), 'the replica follows')
    }
    const promote = () => admin.replicaof('NO', 'ONE')
    return { ...own, admin, follow, promote, store: redisTokenStore({ client: connectTo(own, 'app'), timeoutMs: 10_000 }) }
  }
  const ANN = `{tidemark:}user:${userKey('ann')}`

  describe.each(['+@all', '+@all -@dangerous'])('for a user with the rights %s', rights => {
    test.each(['the first', 'the second'])('a failback does not hide that %s server lost a position', async loser => {
      const [a, b] = [await startWith(rights), await startWith(rights)]
      await b.follow(a)
      await a.store.raise('ann', A1)
      await until(async () => (await b.admin.exists(ANN)) === 1, 'the replica has the position')
      expect(await a.store.get('ann')).toEqual(A1)
      await b.promote()
      if (loser === 'the first') await a.store.raise('ann', A9)
      expect(await b.store.get('ann')).toBeUndefined()
      await a.follow(b)
      await a.promote()
      if (loser === 'the second') await b.store.raise('ann', A9)
      // Control: the older position is there.
      expect(await a.admin.hget(ANN, '=a')).toMatch(/^0+1$/)
      expect(await a.store.get('ann')).toBeUndefined()
      await a.store.raise('ann', A9)
      expect(await a.store.get('ann')).toEqual(A9)
    })

    test('a snapshot brings no older position back, not even when settled entries are removed', async () => {
      const { admin, store, stop, restart } = await startWith(rights)
      await store.raise('ann', A1)
      await admin.save()
      await store.raise('ann', A9)
      await stop()
      await restart()
      expect(await admin.exists(ANN)).toBe(1)
      expect(await store.get('ann')).toBeUndefined()
      await store.raise('ann', Position.zero, Position.at('b', 1n))
      expect(await store.get('ann')).toBeUndefined()
    })
  })

  test('a hash that names only the run id counts, unless the server has been a replica', async () => {
    const [a, b] = [await startWith('+@all'), await startWith('+@all')]
    const runId = /run_id:(\w+)/.exec(await a.admin.info('server'))![1]!
    await a.admin.hset(ANN, '=a', '0000000000000009', '@', runId)
    await b.follow(a)
    expect(await a.store.get('ann')).toEqual(A9)
    await b.promote()
    await a.follow(b)
    await a.promote()
    expect(await a.admin.exists(ANN)).toBe(1)
    expect(await a.store.get('ann')).toBeUndefined()
  })

  test.each([
    ['min-replicas-to-write', '1'],
    ['maxmemory', '1'],
  ])('a server that refuses writes (%s) does not return its old positions', async (setting, value) => {
    const own = new Redis(keep(await startRedis()).url)
    keep({ close: () => own.disconnect() })
    const store = redisTokenStore({ client: own })
    await store.raise('ann', A1)
    expect(await store.get('ann')).toEqual(A1)
    await own.config('SET', setting, value)
    const refused = await Promise.allSettled([store.raise('ann', A9), store.get('ann')])
    expect(refused.map(({ status }) => status)).toEqual(['rejected', 'rejected'])
    await own.config('SET', setting, '0')
    expect(await store.get('ann')).toEqual(A1)
  })

  test('ioredis: a key prefix of the client’s own is no harm', async () => {
    const client = new Redis(server.url, { keyPrefix: 'app:' })
    keep({ close: () => client.disconnect() })
    const store = redisTokenStore({ client, prefix: newPrefix(), retainMs: 0, timeoutMs: 10_000 })
    await store.raise('ann', A1)
    expect(await store.get('ann')).toEqual(A1)
    await store.expire?.(A1)
    expect(await store.get('ann')).toBeUndefined()
  })

  test('all keys get a TTL, and none has a user’s id', async () => {
    const prefix = newPrefix()
    const store = redisTokenStore({ client: admin, prefix, retainMs: 1, timeoutMs: 10_000 })
    await store.raise('ann@example.com', A1)
    const keys = await admin.keys(`{${prefix}}*`)
    expect(keys).toHaveLength(2)
    for (const key of keys) expect(await admin.ttl(key)).toBeGreaterThan(0)
    expect(keys.join()).not.toContain('ann')
  })

  test('expire removes evicted users from the index, and gives older keys a TTL', async () => {
    const { admin, store } = await startWith('+@all')
    for (const user of ['ann', 'bob']) await store.raise(user, A1)
    await admin.persist(ANN)
    await admin.del(`{tidemark:}user:${userKey('bob')}`)

    await store.expire?.(Position.zero)

    expect(await admin.zrange('{tidemark:}touched', 0, -1)).toEqual([userKey('ann')])
    expect(await admin.ttl(ANN)).toBeGreaterThan(0)
  })

  test.each([
    ['-info -object', /INFO.*OBJECT/],
    ['-hsetnx -pexpire', /refuses HSETNX, PEXPIRE in scripts/],
    ['-@scripting', /evalsha/],
  ])('the check names what is missing with %s', async (rights, message) => {
    const { store } = await startWith(`+@all ${rights}`)
    await expect(store.check?.()).rejects.toThrow(message)
  })

  test('the check passes on a healthy server, and leaves no key', async () => {
    const { admin, store } = await startWith('+@all')
    await store.check?.()
    expect(await admin.keys('*')).toEqual([])
  })

  test.each([
    ['a current ioredis', {}],
    ['ioredis 5.8', { call: callAsInIoredis58 }],
  ])('with %s, every key of both stores has the keyPrefix', async (_, overrides) => {
    const client = Object.assign(new Redis(server.url, { keyPrefix: 'app:' }), overrides)
    keep({ close: () => client.disconnect() })
    const options = { client, prefix: newPrefix(), timeoutMs: 10_000 }

    await redisTokenStore(options).raise('ann', A1)
    await redisCacheStore(options).compareAndSet('page', undefined, 'value', 600_000)

    const keys = await admin.keys(`*${options.prefix}*`)
    expect(keys.map(key => key.slice(0, 4))).toEqual(['app:', 'app:', 'app:'])
  })

  test('forgotten entries leave no data behind', async () => {
    const prefix = newPrefix()
    const store = redisTokenStore({ client: admin, prefix, retainMs: 0, timeoutMs: 10_000 })
    for (const user of ['ann', 'bob', 'cid']) await store.raise(user, A1)
    await store.raise('ann', Position.zero, A1)
    await store.expire?.(A1)
    expect(await admin.keys(`{${prefix}}*`)).toEqual([])
  })
})
