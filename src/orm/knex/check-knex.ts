import { ConfigurationError } from '../../core/support/errors.ts'
import { loadedModules } from '../../core/support/loaded-modules.ts'
import { cannotCarryOver, checkMembers } from '../attach/contract/refusal.ts'
import { ownersOf } from '../attach/hooks/original-methods.ts'
import type { KnexClient, KnexConfig, TarnPool } from './internals.ts'

const SUPPORTED = 'Knex 2.4 to 3.x'
const SUPPORTED_VERSION = /^(2\.[45]|3)\./

/** Returns the instance's client and pool. Throws {@link ConfigurationError} if the adapter cannot take them over. */
export function checkKnex(
  orm: unknown,
  place = 'as its first argument',
): { readonly client: KnexClient; readonly pool: TarnPool } {
  const client = typeof orm === 'function' ? (orm as { client?: KnexClient }).client : undefined
  if (client?.config === undefined || client.transacting) {
    throw new ConfigurationError(`attach() of tidemark/knex needs the instance that knex({ … }) returns ${place}`)
  }

  const version = versionOf(client)
  if (version !== undefined && !SUPPORTED_VERSION.test(version)) {
    throw new ConfigurationError(`attach() needs ${SUPPORTED}, not ${version}`)
  }
  if (!['pg', 'mysql2'].includes(client.driverName)) {
    throw new ConfigurationError(`attach() needs Knex with the client 'pg' or 'mysql2', not '${client.driverName}'`)
  }

  const { config, pool } = client
  checkPoolConfig(config)
  // Lucid replaces the method only to connect with `getRuntimeConnectionSettings`.
  if (client.getRuntimeConnectionSettings === undefined && ownersOf(client, 'acquireRawConnection').length > 1) {
    throw cannotCarryOver('a custom acquireRawConnection', 'Use pool.afterCreate, or a function as connection.')
  }
  if (pool === undefined) {
    throw new ConfigurationError(
      "this Knex has no pool. Give it the primary's address as connection, and attach it before destroy()",
    )
  }

  checkMembers(client, ['runner', 'query', 'stream', 'transaction', 'cancelQuery', 'acquireConnection'], SUPPORTED)
  checkMembers(pool, ['min', 'max', 'acquireTimeoutMillis', 'idleTimeoutMillis', 'pendingAcquires'], SUPPORTED)
  checkMembers(pool, ['used', 'emitter', 'eventId', '_executeEventHandlers'], SUPPORTED)
  return { client, pool }
}

export function checkPoolConfig(config: KnexConfig): void {
  if (config.connectionPool) throw cannotCarryOver('connectionPool', "Give Knex the primary's address as connection instead.")
  if (config.pool?.validate) throw cannotCarryOver('pool.validate', 'Remove it: Tidemark replaces broken connections itself.')
}

/** Knex exports no version, and a process may have several copies. `undefined`: this one is bundled. */
function versionOf(client: KnexClient): string | undefined {
  const base = ownersOf(client, 'acquireConnection').at(-1)?.constructor
  const module = Object.values(loadedModules()).find(each => each?.filename?.endsWith('client.js') && each.exports === base)
  try {
    return module?.require('../package.json').version
  } catch {
    return undefined
  }
}
