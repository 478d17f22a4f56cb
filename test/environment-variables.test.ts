/** `package/consumer/environment-variables.ts` shows that the types accept such a variable. */
import { expect, test } from 'vitest'
import { tidemark as mysql } from '../src/engines/mysql/index.ts'
import { tidemark as postgres } from '../src/engines/postgres/index.ts'
import { startProxy } from '../src/proxy/in-process.ts'
import { SECRET } from './support/database.ts'

const primary = process.env.A_VARIABLE_THAT_IS_NOT_SET

test.each([
  ['PostgreSQL', () => postgres({ guarantee: 'read-your-writes', primary, secret: SECRET })],
  ['a region', () => postgres({ guarantee: 'read-your-writes', region: 'eu', regions: { eu: { primary } }, secret: SECRET })],
  ['MySQL', () => mysql({ guarantee: 'read-your-writes', primary, secret: SECRET })],
  ['the proxy', () => startProxy({ primary })],
])('the primary of %s is refused if its environment variable is not set', async (_, open) => {
  await expect(open()).rejects.toThrow(/primary/)
})
