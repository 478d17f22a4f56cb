/**
 * Names the present *incarnation* of a Redis server: a time in which it has been the primary without a break,
 * and has kept every write. Redis replicates and saves after it has acknowledged a write. So data of an earlier
 * incarnation may lack their newest changes.
 *
 * **The run id is not enough.** A server keeps it when it becomes a replica, drops its last writes to follow the new
 * primary, and is promoted again. But every promotion makes a new replication id. So the name has both ids. Redis
 * also changes the replication id when its first replica connects. That only makes all users unknown once.
 *
 * **Older releases** name an incarnation by the run id alone. Such a name counts while the server shows no trace of having
 * been a replica. These releases do not know the longer name, so they treat such a user as unknown.
 *
 * **Without `INFO`**, which the rule `-@dangerous` forbids, a key is the witness. Its value is the incarnation's name.
 *
 * 1. Redis keeps a number in the encoding `int`. An empty `APPEND` changes that to `raw`, and is not replicated.
 * 2. Every copy has the encoding `int` again: on a replica, after a restart, and after a full resynchronisation.
 * 3. So only the original is `raw`. A server without the original begins a new incarnation, and replicates the new name. That
 *    ends the incarnation of a former primary which follows it.
 *
 * The witness misses one case: a former primary is promoted again, and has received no write of its successor. To the
 * witness that is a replaced primary which still accepts writes.
 */

/** The Lua functions `present_incarnation(witness)` and `is_present_incarnation(name, witness)`. `witness` is the name of a key. */
export const INCARNATION = `
local function info(section)
  if redis.acl_check_cmd and not redis.acl_check_cmd('INFO', section) then return '' end
  local text = redis.pcall('INFO', section)
  return type(text) == 'string' and text or ''
end

local function is_original(witness)
  local encoding = redis.pcall('OBJECT', 'ENCODING', witness)
  if type(encoding) == 'table' and encoding.err then
    error('scripts get no run id from INFO, and cannot run OBJECT (' .. encoding.err .. '). Allow one of them, or use postgresTokenStore() or mysqlTokenStore()')
  end
  return encoding == 'raw'
end

local function witnessed_incarnation(witness)
  if not is_original(witness) then
    local time = redis.call('TIME')
    redis.call('SET', witness, time[1] .. string.format('%06d', tonumber(time[2])))
    local is_copy_recognised = not is_original(witness)
    if is_copy_recognised then
      redis.set_repl(redis.REPL_NONE)
      redis.call('APPEND', witness, '')
      redis.set_repl(redis.REPL_ALL)
    end
    if not (is_copy_recognised and is_original(witness)) then
      redis.call('DEL', witness)
      error('positions from before a failover of this server cannot be recognised without INFO. Allow it: ACL SETUSER name +info')
    end
  end
  return redis.call('GET', witness)
end

local function present_incarnation(witness)
  local run_id = string.match(info('server'), 'run_id:(%x+)')
  local replication = run_id and info('replication') or ''
  local replication_id = string.match(replication, 'master_replid:(%x+)')
  if not replication_id then return witnessed_incarnation(witness) end
  return run_id .. ':' .. replication_id, run_id, replication
end

local function is_present_incarnation(name, witness)
  local incarnation, run_id, replication = present_incarnation(witness)
  if name ~= run_id then return name == incarnation end
  -- A promotion leaves the former replication id behind. Redis forgets that after an hour without replicas.
  local was_promoted = string.find(replication, 'master_replid2:0*[1-9a-f]')
  return not was_promoted and not string.find(info('stats'), 'total_net_repl_input_bytes:[1-9]')
end
`
