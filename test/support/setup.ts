/** Runs before each test file that may start servers. */
import { vi } from 'vitest'
import '../../scripts/own-postgres.mjs'
import type * as MysqlFiles from '../../src/testing/mysql/mysql-files.ts'
import type * as ClusterFiles from '../../src/testing/postgres/cluster-files.ts'
import { initializeByCopy, initializeMysqlByCopy } from './prepared-data.ts'

vi.mock('../../src/testing/postgres/cluster-files.ts', async importOriginal => {
  const original = await importOriginal<typeof ClusterFiles>()
  return { ...original, initialize: initializeByCopy(original) }
})

vi.mock('../../src/testing/mysql/mysql-files.ts', async importOriginal => {
  const original = await importOriginal<typeof MysqlFiles>()
  return { ...original, initialize: initializeMysqlByCopy(original) }
})
