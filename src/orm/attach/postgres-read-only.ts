/** Read-only connections on PostgreSQL: see `reader-pools.ts`. Behind a pooler, a lasting SET could reach the writer's statements. */
import type { PooledLease } from '../../engines/postgres/connections/application/lease.js'
import { resetPooled } from '../../engines/postgres/connections/application/pooled-reset.js'
import { resetDirect } from '../../engines/postgres/connections/application/reset-connection.js'
import { sendAndWait } from '../../engines/postgres/driver/driver.js'
import { OWN_TYPES } from '../../engines/postgres/server/own-types.js'
import type { Connection, ReadOnlyMode } from './orm-engine.js'
import { HookTrial } from './postgres-hook-trial.js'
import { loginSetting } from './postgres-settings.js'

/** PostgreSQL also accepts each prefix of `true` and `yes`. */
const IS_ON = /^(on|1|t|y)/i
/** The transaction is aborted, or the statement cannot run inside one. */
const CAUSED_BY_TRANSACTION: ReadonlySet<unknown> = new Set(['25P02', '25001'])

export const READ_ONLY_MODE: ReadOnlyMode = {
  isSetIn: options => IS_ON.test(loginSetting(options, 'default[_-]transaction[_-]read[_-]only') ?? ''),

  async isSetBy(hooks, lease: PooledLease) {
    if (await isReadOnly(lease)) return undefined

    lease.isSpoiled = true
    if (lease.pooler !== undefined) return isSetInTransaction(hooks, lease)

    await hooks(lease.connection as Connection)
    return isReadOnly(lease)
  },

  async withoutSetUp(lease: PooledLease, work) {
    if (!(await lease.canSetUpAgain())) return undefined

    try {
      if (lease.pooler === undefined) await resetDirect(lease.connection, lease.tag)
      else await resetPooled(lease.connection, lease.tag.resetPlan)
      return await work()
    } finally {
      await lease.setUpAgain()
    }
  },

  async impose(lease: PooledLease) {
    if (lease.pooler !== undefined) return false

    lease.uses('any')
    await send(lease, 'SET default_transaction_read_only = on')
    return true
  },
}

/**
 * Tries the hooks in a transaction, so that they leave nothing on a pooler's session. A hook that works on a plain pool can fail
 * there, for example if it ignores an error. Then the statements that it has sent decide.
 */
async function isSetInTransaction(hooks: (connection: Connection) => Promise<void>, lease: PooledLease): Promise<boolean> {
  await send(lease, 'BEGIN')
  const trial = new HookTrial(lease.connection)
  try {
    await hooks(lease.connection as Connection)
    trial.stop()
    return (trial.hasWithheld && trial.setsReadOnly) || (await isReadOnly(lease))
  } catch (error) {
    if (!trial.hasWithheld && !isCausedByTransaction(error)) throw error
    return trial.setsReadOnly
  } finally {
    trial.stop()
    await send(lease, 'ROLLBACK')
  }
}

function isCausedByTransaction(error: unknown): boolean {
  const { code, cause } = Object(error)
  return CAUSED_BY_TRANSACTION.has(code) || CAUSED_BY_TRANSACTION.has(Object(cause).code)
}

async function isReadOnly(lease: PooledLease): Promise<boolean> {
  const { rows } = await send(lease, 'SHOW default_transaction_read_only')
  return rows[0].default_transaction_read_only === 'on'
}

function send({ connection }: PooledLease, text: string) {
  return sendAndWait(connection, { text, types: OWN_TYPES })
}
