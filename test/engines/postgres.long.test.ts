import { afterAll, describe, test, vi } from 'vitest'
import { testEngine } from '../../src/testing/index.ts'
import { postgresUnderTest } from './postgres-under-test.ts'

// Some of them start a cluster of their own.
vi.setConfig({ testTimeout: 120_000 })

testEngine(postgresUnderTest, { describe, test, after: afterAll })
