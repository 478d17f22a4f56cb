/** Tokens that arrive in any order, late or twice, and tokens of a later release, on real servers. */
import { createHmac } from 'node:crypto'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { primary, replica } from '../../../src/index.ts'
import { SIGNATURE_BYTES } from '../../../src/modes/sessions/token/layout.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openDatabase, SECRET, until, warm } from '../../support/database.ts'

const READ = 'SELECT body FROM notes ORDER BY body'

let cluster: Cluster
let db: Tidemark
/** The replica has applied the write of the first token, and is paused. It lacks the write of the second. */
let first: string
let second: string

beforeAll(async () => {
  cluster = await startCluster({ replicas: 1 })
  await cluster.query('primary', 'CREATE TABLE notes (body text)')
  db = await openDatabase(cluster, { ladder: [replica({ maxLagMs: 600_000 }), primary()] })
  first = await write('first')
  await cluster.caughtUp()
  await warm(db, READ)
  await cluster.pause('replica-1')
  second = await write('second')
  await until(async () => (await read([first])).node === 'replica-1', 'the replica is known to have the first write')
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

async function write(body: string): Promise<string> {
  const session = db.session()
  await session.query('INSERT INTO notes VALUES ($1)', [body])
  return session.token()
}

async function read(tokens: readonly string[]) {
  const session = db.session(tokens)
  const { rows } = await session.query<{ body: string }>(READ)
  return { bodies: rows.map(({ body }) => body), node: session.lastOutcome!.node }
}

test('two responses at once lose no write, whichever arrives first, and however often', async () => {
  for (const tokens of [
    [first, second],
    [second, first],
    [second, first, second, first],
  ]) {
    expect((await read(tokens)).bodies).toEqual(['first', 'second'])
  }
  // Control: with the first token alone, the second write is missed.
  expect((await read([first])).bodies).toEqual(['first'])
})

test('a token says more than this release can read: the read goes to the primary', async () => {
  const UNKNOWN_SECTION = [200, 1, 2, 3]
  const body = Buffer.from(first, 'base64url').subarray(0, -SIGNATURE_BYTES)
  const later = Buffer.concat([body, Uint8Array.from(UNKNOWN_SECTION)])
  const signature = createHmac('sha256', SECRET).update(later).digest().subarray(0, SIGNATURE_BYTES)
  const token = Buffer.concat([later, signature]).toString('base64url')
  expect(await read([token])).toEqual({ bodies: ['first', 'second'], node: 'primary' })
  // Control: without the unknown section, the replica serves.
  expect((await read([first])).node).toBe('replica-1')
})
