/** Tells somebody who gives `tidemark()` the options of `new pg.Pool()` where they belong. */
import type pg from 'pg'
import { isObject } from '../../core/support/describe-value.ts'
import { ConfigurationError } from '../../core/support/errors.ts'

const OF_ADDRESS: readonly (keyof pg.PoolConfig)[] = ['connectionString', 'host', 'port', 'database', 'user', 'password']
const OF_POOL: readonly (keyof pg.PoolConfig)[] = [
  'max',
  'min',
  'ssl',
  'options',
  'types',
  'keepAlive',
  'application_name',
  'idleTimeoutMillis',
  'connectionTimeoutMillis',
  'maxUses',
  'maxLifetimeSeconds',
  'allowExitOnIdle',
  'query_timeout',
  'statement_timeout',
  'lock_timeout',
  'idle_in_transaction_session_timeout',
  'Client',
]

/** Throws {@link ConfigurationError} for a common option of `pg.Pool`. The message quotes no value: it may be a password. */
export function refusePoolOptions(config: unknown): void {
  if (!isObject(config)) return
  const names = Object.keys(config)
  const name = [...OF_ADDRESS, ...OF_POOL].find(each => names.includes(each))
  if (name === undefined) return
  const advice = OF_ADDRESS.includes(name)
    ? `give the address as primary: 'postgres://…' or primary: { config: { ${name}: … } }, and other options of pg.Pool in pool: { … }`
    : `give options of pg.Pool as pool: { ${name}: … }, and the address as primary: 'postgres://…'`
  throw new ConfigurationError(`tidemark() has no option "${name}"; ${advice}`)
}
