import { afterAll, describe, test } from 'vitest'
import type { TestFramework } from '../../src/testing/index.ts'

/** Vitest for `testEngine`, without the tests of a capability that the engine lacks. Here a skip means a missing server. */
export const ONLY_APPLICABLE: TestFramework = {
  describe,
  test: Object.assign((name: string, body: () => Promise<void>) => test(name, body), { skip() {} }),
  after: afterAll,
}
