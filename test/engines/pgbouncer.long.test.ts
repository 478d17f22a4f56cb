import { describe, vi } from 'vitest'
import { testEngine } from '../../src/testing/index.ts'
import { ONLY_APPLICABLE } from '../support/applicable.ts'
import { pgBouncerMissing } from '../support/pgbouncer.ts'
import { pooledUnderTest } from './postgres-under-test.ts'

if (pgBouncerMissing !== undefined) console.warn(`test/engines/pgbouncer.long.test.ts: ${pgBouncerMissing}`)

// Some of them start a cluster of their own.
vi.setConfig({ testTimeout: 120_000 })

describe.skipIf(pgBouncerMissing !== undefined)(
  `with PgBouncer${pgBouncerMissing === undefined ? '' : ` (${pgBouncerMissing})`}`,
  () => {
    testEngine(pooledUnderTest, ONLY_APPLICABLE)
  },
)
