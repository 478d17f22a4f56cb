/** The table "Statements that move" of docs/two-pools.md, with its remedies. */
import { expect, test } from 'vitest'
import type { Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Servers, WHERE } from '../../orm/servers.ts'
import { DRIVERS } from '../../rules/table/drivers.ts'
import { runGuide } from './guide.ts'

/** The statements of one checked-out client. The last one returns the name of its server. */
type Statements = readonly string[]
type Row = readonly [name: string, moves: Statements, stays: Statements]

const REPORT = 'SELECT report() AS node'
const READ_ONLY = 'START TRANSACTION READ ONLY'
const HINTED: Row = ['a function that may write', [REPORT], [`/* tidemark: replica */ ${REPORT}`]]

const ROWS: Record<Servers['engine'], readonly Row[]> = {
  postgres: [
    HINTED,
    ['a function that is not STABLE', [REPORT], ['SELECT stable_report() AS node']],
    [
      'REPEATABLE READ',
      ['BEGIN ISOLATION LEVEL REPEATABLE READ', WHERE],
      ['BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY', WHERE],
    ],
    ['a tenant', ["SET app.tenant = 'a'", WHERE], [READ_ONLY, "SET LOCAL app.tenant = 'a'", WHERE]],
    ['a search path', ['SET search_path = other, public', WHERE], [READ_ONLY, 'SET LOCAL search_path = other, public', WHERE]],
  ],
  mysql: [HINTED, ['a transaction', ['BEGIN', WHERE], [READ_ONLY, WHERE]], ['a SET', ['SET @tenant = 1', WHERE], [WHERE]]],
}

export function testMoves(servers: Servers): void {
  const { query, checkOut } = DRIVERS[servers.engine]
  const open = () => runGuide<Tidemark>(servers, 'one pool for all replicas', { result: 'db' })

  async function serverOf(db: Tidemark, statements: Statements): Promise<unknown> {
    const client = await checkOut(db.replica.pool)
    try {
      for (const text of statements.slice(0, -1)) await client.query(text)
      const [{ node }] = await client.query(statements.at(-1)!)
      if (/^(BEGIN|START)/.test(statements[0]!)) await client.query('COMMIT')
      return node
    } finally {
      client.release()
    }
  }

  test('each statement moves, and stays with its remedy', async () => {
    const db = await open()
    for (const [name, moves, stays] of ROWS[servers.engine]) {
      await expect.poll(() => serverOf(db, stays), { message: name }).toBe('replica')
      expect(await serverOf(db, moves), name).toBe('primary')
    }
  })

  test("a job's read in withOptions() moves, unless it is eventual", async () => {
    const db = await open()
    const read = () => query(db.replica.pool, WHERE)

    await expect.poll(() => db.withOptions({ guarantee: 'eventual' }, read)).toEqual([{ node: 'replica' }])
    expect(await db.withOptions({}, read)).toEqual([{ node: 'primary' }])
  })
}
