/** The entry point `tidemark/redis-stores`: keeps users' positions and cached values in Redis. */
export { type RedisCacheStoreOptions, redisCacheStore } from './redis-cache-store.ts'
export type {
  IoredisClient,
  NodeRedisClient,
  NodeRedisCluster,
  NodeRedisSentinel,
  RedisClient,
  RedisClientOptions,
} from './redis-client.ts'
export { type RedisTokenStoreOptions, redisTokenStore } from './redis-token-store.ts'
