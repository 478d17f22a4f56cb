/** The type check runs this with `exactOptionalPropertyTypes`, which `tsc --init` also sets. */
import { expect, test } from 'vitest'
import { tidemark as mysql } from '../src/engines/mysql/index.js'
import { tidemark as postgres } from '../src/engines/postgres/index.js'
import { startProxy } from '../src/proxy/in-process.js'
import { SECRET } from './support/database.js'

const primary = process.env.A_VARIABLE_THAT_IS_NOT_SET

test.each([
  ['PostgreSQL', () => postgres({ primary, secret: SECRET })],
  ['a region', () => postgres({ region: 'eu', regions: { eu: { primary } }, secret: SECRET })],
  ['MySQL', () => mysql({ primary, secret: SECRET })],
  ['the proxy', () => startProxy({ primary })],
])('the primary of %s may come from the environment, and is refused if it is not set', async (_, open) => {
  await expect(open()).rejects.toThrow(/primary/)
})
