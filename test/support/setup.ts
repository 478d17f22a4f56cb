/** Runs before each test file that may start servers. */
import { vi } from 'vitest'
import '../../scripts/own-postgres.mjs'
import type * as ClusterFiles from '../../src/testing/cluster-files.js'
import { initializeByCopy } from './prepared-data.js'

vi.mock('../../src/testing/cluster-files.js', async importOriginal => {
  const original = await importOriginal<typeof ClusterFiles>()
  return { ...original, initialize: initializeByCopy(original) }
})
