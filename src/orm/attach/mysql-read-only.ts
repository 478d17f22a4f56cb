/** Read-only connections on MySQL: see `reader-pools.ts`. */
import type { PooledLease } from '../../engines/mysql/connections/lease.js'
import type { ReadOnlyMode } from './orm-engine.js'

/** MariaDB before 11.1 has only the second name. */
const READ_ONLY = "SHOW SESSION VARIABLES WHERE Variable_name IN ('transaction_read_only', 'tx_read_only')"

export const READ_ONLY_MODE: ReadOnlyMode = {
  // mysql2 has no such option.
  isSetIn: () => false,

  async isSetBy(hooks, lease: PooledLease) {
    if (lease.checked.isReadOnly) return undefined

    lease.isOutdated = true
    await hooks(lease.connection)
    const rows = await lease.wire.query(READ_ONLY)
    return rows.some(({ Value }) => Value === 'ON')
  },

  async withoutSetUp(lease: PooledLease, work) {
    if (!lease.checked.canReset) return undefined

    try {
      await new Promise<void>((resolve, reject) => lease.connection.reset(error => (error ? reject(error) : resolve())))
      return await work()
    } finally {
      await lease.reset({ restoresDatabase: true })
    }
  },

  async impose(lease: PooledLease) {
    // The release of a guarded connection makes it writable, which would undo the writer's own setting.
    if (!lease.checked.isReadOnly) await lease.guard()
    return true
  },
}
