/** What earlier releases have left in Redis. */
import { Redis } from 'ioredis'
import { expect, onTestFinished, test } from 'vitest'
import { redisCacheStore, redisTokenStore } from '../../src/stores/redis/index.ts'
import { redisMissing, startRedis } from '../support/redis-server.ts'
import { at, stored } from './stored.ts'

test.skipIf(redisMissing !== undefined)('1137b43: the keys of both stores are read and written', async () => {
  const server = await startRedis()
  onTestFinished(() => server.close())
  const client = new Redis(server.url)
  onTestFinished(() => client.disconnect())

  const commands: readonly string[][] = JSON.parse(stored('redis-1137b43.json'))
  for (const [name, ...args] of commands) await client.call(name, ...args)

  const tokens = redisTokenStore({ client, timeoutMs: 30_000 })
  expect(await tokens.get('ann')).toEqual(at(100n))
  await tokens.raise('ann', at(200n))
  expect(await tokens.get('ann')).toEqual(at(200n))

  const cache = redisCacheStore({ client, timeoutMs: 30_000 })
  expect(await cache.get('page')).toBe('a value')
  expect(await cache.compareAndSet('page', 'a value', 'a new value', 60_000)).toBe(true)
})
