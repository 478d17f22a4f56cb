/**
 * The Lua scripts of `redisTokenStore`. Redis runs each script atomically.
 *
 * A user's hash has one field `=<timeline>` for each timeline. A failover begins a new one. The field's value is the
 * offset in 16 lower-case hexadecimal digits, which sort correctly as text. The field `@` names the incarnation of Redis
 * in which the hash was written last (`incarnation.ts`).
 */
import { INCARNATION } from './incarnation.ts'
import { script } from './redis-client.ts'

/** The first character of each field that holds a position. The only other field, `@`, names an incarnation of Redis. */
export const FIELD = '='

/** The Lua function for the time in microseconds. Doubles hold it exactly until the year 2255, as scores of a set. */
const NOW = `
local function now()
  local time = redis.call('TIME')
  return time[1] * 1000000 + time[2]
end
`

/**
 * Stores a user's position, unless a later one is stored already. Also removes the settled entries: positions
 * of lost writes of which the user has been told.
 *
 * KEYS: the user's hash, the sorted set of users, the witness of `incarnation.ts`. ARGV: the user's name in the set, the
 * number of settled entries, the settled entries, the position's entries, the TTL in milliseconds. Each entry is a field and
 * an offset. A user who may not run `PEXPIRE` still stores positions: {@link CHECK} reports that.
 *
 * Only a new position makes a hash of an earlier incarnation count again. Removing entries does not replace what Redis lost.
 */
export const RAISE = script(`${INCARNATION}${NOW}
local incarnation = present_incarnation(KEYS[3])
local ttl = table.remove(ARGV)
local settled = tonumber(ARGV[2])
for i = 3, 2 + 2 * settled, 2 do
  local kept = redis.call('HGET', KEYS[1], ARGV[i])
  if kept and kept <= ARGV[i + 1] then redis.call('HDEL', KEYS[1], ARGV[i]) end
end
for i = 3 + 2 * settled, #ARGV, 2 do
  local kept = redis.call('HGET', KEYS[1], ARGV[i])
  if not kept or kept < ARGV[i + 1] then redis.call('HSET', KEYS[1], ARGV[i], ARGV[i + 1]) end
end
if #ARGV > 2 + 2 * settled then redis.call('HSET', KEYS[1], '@', incarnation) end
if redis.call('HLEN', KEYS[1]) > 1 then
  redis.call('ZADD', KEYS[2], now(), ARGV[1])
  redis.pcall('PEXPIRE', KEYS[1], ttl)
  redis.pcall('PEXPIRE', KEYS[2], ttl)
else
  redis.call('DEL', KEYS[1])
  redis.call('ZREM', KEYS[2], ARGV[1])
end
return 0
`)

/**
 * Returns the fields and values of a user's hash. Returns nothing when it is from another incarnation of Redis, because
 * newer positions may have been lost.
 *
 * KEYS: the user's hash, the witness of `incarnation.ts`.
 *
 * The script also writes, without changing anything: the field exists already. A Redis
 * that refuses writes (no memory, no disk, too few replicas) has not received the newest positions. There the
 * script fails, so nobody trusts an old position.
 */
export const GET = script(`${INCARNATION}
local written_in = redis.call('HGET', KEYS[1], '@')
if not written_in or not is_present_incarnation(written_in, KEYS[2]) then return {} end
redis.call('HSETNX', KEYS[1], '@', '')
return redis.call('HGETALL', KEYS[1])
`)

/**
 * Finds users to remove, beginning with those whose position was stored longest ago.
 *
 * KEYS: the sorted set of users. ARGV: the reason, its bound, how many users to skip (only for `age`), how many to
 * return at most. For the reason `age` the bound is the time since the position was stored, in milliseconds. For
 * `surplus` it is the number of users to keep.
 */
export const OLDEST = script(`${NOW}
if ARGV[1] == 'age' then
  return redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', now() - ARGV[2] * 1000, 'LIMIT', ARGV[3], ARGV[4])
end
local surplus = math.min(redis.call('ZCARD', KEYS[1]) - ARGV[2], tonumber(ARGV[4]))
if surplus <= 0 then return {} end
return redis.call('ZRANGE', KEYS[1], 0, surplus - 1)
`)

/**
 * Removes users that {@link OLDEST} has found. Returns how many were removed.
 *
 * KEYS: the sorted set of users, then the users' hashes. ARGV: the reason and its bound as for {@link OLDEST},
 * the number of users, their names in the order of their keys, the entries of the position that every replica
 * has applied.
 *
 * Each user is checked again, because another process may have stored a later position since. For the reason
 * `age`, a user is removed only if every replica has applied the user's position.
 */
export const DROP = script(`${NOW}
local by_age = ARGV[1] == 'age'
local before = by_age and now() - ARGV[2] * 1000
local count = tonumber(ARGV[3])
local applied = {}
for i = 4 + count, #ARGV, 2 do applied[ARGV[i]] = ARGV[i + 1] end

local function included(key)
  local fields = redis.call('HGETALL', key)
  for i = 1, #fields, 2 do
    local limit = applied[fields[i]]
    if fields[i] ~= '@' and (not limit or limit < fields[i + 1]) then return false end
  end
  return true
end

local function is_due(key, member)
  if by_age then
    local score = redis.call('ZSCORE', KEYS[1], member)
    return score and tonumber(score) <= before and included(key)
  end
  local rank = redis.call('ZRANK', KEYS[1], member)
  return rank and rank < redis.call('ZCARD', KEYS[1]) - ARGV[2]
end

local dropped = 0
for i = 1, count do
  local key, member = KEYS[1 + i], ARGV[3 + i]
  if is_due(key, member) then
    redis.call('DEL', key)
    redis.call('ZREM', KEYS[1], member)
    dropped = dropped + 1
  end
end
return dropped
`)

/** Lists users by rank. KEYS: the sorted set of users. ARGV: the first rank and the last one. */
export const RANGE = script(`return redis.call('ZRANGE', KEYS[1], ARGV[1], ARGV[2])`)

/**
 * Removes users from the sorted set whose hash Redis has evicted, and returns how many. Also gives a TTL to the hashes of
 * release 0.5.0, which have none.
 *
 * KEYS: the sorted set of users, then the users' hashes. ARGV: the TTL in milliseconds, then the users' names.
 */
export const SWEEP = script(`
local removed = 0
for i = 2, #KEYS do
  local ttl = redis.pcall('PTTL', KEYS[i])
  if ttl == -2 then removed = removed + redis.call('ZREM', KEYS[1], ARGV[i]) end
  if ttl == -1 then redis.pcall('PEXPIRE', KEYS[i], ARGV[1]) end
end
return removed
`)

/**
 * Tries the commands of the other scripts, since Redis's own errors often do not name the command. Returns the name and the
 * error of each one that fails. KEYS: a scratch key, the witness of `incarnation.ts`.
 */
export const CHECK = script(`${INCARNATION}
local key = KEYS[1]
local commands = {
  {'TIME'}, {'HSET', key, 'a', 1}, {'HSETNX', key, 'a', 1}, {'PEXPIRE', key, 1000}, {'PTTL', key}, {'HGET', key, 'a'},
  {'HGETALL', key}, {'HLEN', key}, {'HDEL', key, 'a'}, {'DEL', key}, {'ZADD', key, 1, 'a'}, {'ZCARD', key}, {'ZSCORE', key, 'a'},
  {'ZRANK', key, 'a'}, {'ZRANGE', key, 0, 0}, {'ZRANGEBYSCORE', key, 0, 0}, {'ZREM', key, 'a'},
}
local refused = {}
for _, command in ipairs(commands) do
  local answer = redis.pcall(unpack(command))
  if type(answer) == 'table' and answer.err then table.insert(refused, {command[1], answer.err}) end
end
redis.pcall('DEL', key)
if #refused == 0 then present_incarnation(KEYS[2]) end
return refused
`)
