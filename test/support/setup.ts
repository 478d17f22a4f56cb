/** Runs before each test file that may start servers. */
import { vi } from 'vitest'
import '../../scripts/own-postgres.mjs'
import type * as MysqlFiles from '../../src/testing/mysql/mysql-files.js'
import type * as ClusterFiles from '../../src/testing/postgres/cluster-files.js'
import { initializeByCopy, initializeMysqlByCopy } from './prepared-data.js'

vi.mock('../../src/testing/postgres/cluster-files.js', async importOriginal => {
  const original = await importOriginal<typeof ClusterFiles>()
  return { ...original, initialize: initializeByCopy(original) }
})

vi.mock('../../src/testing/mysql/mysql-files.js', async importOriginal => {
  const original = await importOriginal<typeof MysqlFiles>()
  return { ...original, initialize: initializeMysqlByCopy(original) }
})
