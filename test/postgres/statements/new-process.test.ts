/** What can be seen only in a process that has used nothing yet. Each file in this folder has a process of its own. */
import { hasSubscribers } from 'node:diagnostics_channel'
import { expect, test } from 'vitest'
import { ConfigurationError } from '../../../src/core/support/errors.ts'
import { tidemark } from '../../../src/engines/postgres/index.ts'
import { StatementCache } from '../../../src/engines/postgres/statement/statement-cache.ts'

test('statements cannot be analysed before the parser is loaded', () => {
  expect(() => new StatementCache()).toThrow(ConfigurationError)
})

test('a database that cannot start leaves no event listeners behind', async () => {
  const config = {
    guarantee: 'read-your-writes',
    primary: 'postgres://localhost/app',
    secret: 'a secret that is long enough',
    sessionCache: { maxSessions: 0 },
  }
  await expect(tidemark(config)).rejects.toThrow(ConfigurationError)
  expect(hasSubscribers('tidemark:read')).toBe(false)
})
