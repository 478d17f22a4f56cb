/** A token store in Redis: it keeps the position of each user's last writes, for all processes and devices. */

import { Position } from '../../core/position/position.ts'
import { number } from '../../core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../core/support/options.ts'
import { DEFAULT_RETAIN_MS, type TokenStore } from '../../modes/sessions/store/token-store.ts'
import { userKey } from '../../modes/sessions/store/user-key.ts'
import { CLIENT_OPTIONS, DEFAULT_TIMEOUT_MS, type RedisClientOptions, type RunScript, scriptRunner } from './redis-client.ts'
import { CHECK, DROP, FIELD, GET, OLDEST, RAISE, RANGE, SWEEP } from './token-scripts.ts'

export interface RedisTokenStoreOptions extends RedisClientOptions {
  /**
   * The prefix of all Redis keys, without its braces: keys look like `{tidemark:}…`. Each database needs its own. It must not
   * be empty or contain braces. Default `tidemark:`.
   *
   * Redis Cluster places a key by the part in braces. So all keys are on one node, where a script can use
   * several of them.
   */
  readonly prefix?: string
  /** The maximum number of users. Beyond it, `expire` evicts those whose positions were stored longest ago. Default 1 000 000. */
  readonly maxUsers?: number
  /**
   * How long after a user's last write the position is kept. This is also the TTL of the keys, but that is at least an
   * hour. Milliseconds, default 30 days.
   */
  readonly retainMs?: number
}

const OPTIONS: Kinds<RedisTokenStoreOptions> = {
  ...CLIENT_OPTIONS,
  prefix: { expected: 'some text without braces', fits: value => typeof value === 'string' && /^[^{}]+$/.test(value) },
  maxUsers: number({ integer: true, min: 1 }),
  retainMs: number({ min: 0 }),
}

/** One call of `expire` checks the age of at most this many users. It also removes at most this many because of `maxUsers`. */
const BATCH = 1_000
/** One call of `expire` looks for evicted users in this many batches. */
const SWEPT_BATCHES = 5
const MIN_TTL_MS = 3_600_000

/**
 * A token store in Redis 5 or newer, shared by all processes that use it. It has one hash for each user, and one sorted set
 * of users by the time when their position was last stored. Both have a TTL, so the `volatile-*` policies can evict them. An
 * expired or evicted user counts as unknown, which is safe: the next read queries the primary's position.
 *
 * ```ts
 * import { createClient } from 'redis'
 * import { tidemark } from 'tidemark/postgres'
 * import { redisTokenStore } from 'tidemark/redis-stores'
 *
 * const client = await createClient({ url: 'redis://cache' }).on('error', console.error).connect()
 * const store = redisTokenStore({ client })
 * const db = await tidemark({ primary, replicas, guarantee: 'read-your-writes', secret, store })
 * ```
 *
 * **After a restart or failover of Redis** the last acknowledged writes may be missing. An older position would then be
 * mistaken for the newest, so a user's position counts as unknown unless this server wrote it and has neither restarted nor
 * been a replica since. The scripts check that with `INFO`. If the user may not run `INFO`, they keep one more key.
 *
 * One case cannot be recognised: a Redis primary that was replaced but still accepts writes. Set
 * `min-replicas-to-write` in Redis, which stops that within seconds.
 *
 * Throws `ConfigurationError` for an invalid option. Methods reject with the client's error, or after `timeoutMs`.
 */
export function redisTokenStore(options: RedisTokenStoreOptions): TokenStore {
  checkOptions('redisTokenStore()', options, OPTIONS, 'client')
  const { client, timeoutMs = DEFAULT_TIMEOUT_MS } = options
  return storeOn(scriptRunner(client, timeoutMs), options)
}

function storeOn(run: RunScript, options: RedisTokenStoreOptions): TokenStore {
  const { prefix = 'tidemark:', maxUsers = 1_000_000, retainMs = DEFAULT_RETAIN_MS } = options
  const ttl = String(Math.min(Math.max(Math.ceil(retainMs), MIN_TTL_MS), Number.MAX_SAFE_INTEGER))
  const touched = `{${prefix}}touched`
  // The witness of `incarnation.ts`. All releases must use the same key.
  const witness = `{${prefix}}life`
  const keyOf = (member: string) => `{${prefix}}user:${member}`
  /** How many of the oldest users the last calls of `expire` had to keep. The next call begins behind them. */
  let skipped = 0
  const sweep = sweeper(run, touched, keyOf, ttl)

  /**
   * Removes users by age or because there are too many. It takes two steps, because Redis wants to know a
   * script's keys in advance. The first script finds the users, the second one checks them again and removes
   * them.
   */
  async function drop(
    what: 'age' | 'surplus',
    bound: number,
    from: number,
    applied: Position,
  ): Promise<{ found: number; dropped: number }> {
    const found = (await run(OLDEST, [touched], [what, String(bound), String(from), String(BATCH)])) as readonly string[]
    if (found.length === 0) return { found: 0, dropped: 0 }
    const args = [what, String(bound), String(found.length), ...found, ...toFields(applied)]
    return { found: found.length, dropped: Number(await run(DROP, [touched, ...found.map(keyOf)], args)) }
  }

  return {
    async raise(user, position, settled = Position.zero) {
      if (position.isZero && settled.isZero) return
      const member = userKey(user)
      const args = [member, String(settled.entries.length), ...toFields(settled), ...toFields(position), ttl]
      await run(RAISE, [keyOf(member), touched, witness], args)
    },
    async get(user) {
      const fields = await run(GET, [keyOf(userKey(user)), witness], [])
      return fromFields(fields as readonly string[])
    },
    async expire(applied) {
      const { found, dropped } = await drop('age', Math.ceil(retainMs), skipped, applied)
      skipped = found < BATCH ? 0 : skipped + found - dropped
      await drop('surplus', maxUsers, 0, Position.zero)
      await sweep()
    },
    check: () => checkCommands(run, [`{${prefix}}check`, witness]),
  }
}

/** Returns a function that runs {@link SWEEP} on the next users of the sorted set `touched`, and starts over at its end. */
function sweeper(run: RunScript, touched: string, keyOf: (member: string) => string, ttl: string): () => Promise<void> {
  let rank = 0
  return async () => {
    for (let batch = 0; batch < SWEPT_BATCHES; batch++) {
      const members = (await run(RANGE, [touched], [String(rank), String(rank + BATCH - 1)])) as readonly string[]
      const removed = Number(await run(SWEEP, [touched, ...members.map(keyOf)], [ttl, ...members]))

      const isAtEnd = members.length < BATCH
      rank = isAtEnd ? 0 : rank + BATCH - removed
      if (isAtEnd) return
    }
  }
}

async function checkCommands(run: RunScript, keys: readonly string[]): Promise<void> {
  const refused = (await run(CHECK, keys, [])) as readonly (readonly [command: string, error: string])[]
  const [first] = refused
  if (first === undefined) return

  const commands = refused.map(([command]) => command).join(', ')
  throw new Error(
    `Redis refuses ${commands} in scripts (${first[1]}). The store needs a writable primary that allows these commands`,
  )
}

/**
 * The position's entries as fields and values of a Redis hash. Offsets have 16 hexadecimal digits, so comparing
 * the texts compares the numbers. Lua's numbers could not hold 64 bits.
 */
function toFields(position: Position): string[] {
  return position.entries.flatMap(({ lineage, offset }) => [FIELD + lineage, offset.toString(16).padStart(16, '0')])
}

/** The position in a user's hash; `undefined` when it has none. */
function fromFields(fields: readonly string[]): Position | undefined {
  let position = Position.zero
  for (let i = 0; i + 1 < fields.length; i += 2) {
    const [field, offset] = [fields[i]!, fields[i + 1]!]
    if (field.startsWith(FIELD)) position = position.join(Position.at(field.slice(FIELD.length), BigInt(`0x${offset}`)))
  }
  return position.isZero ? undefined : position
}
