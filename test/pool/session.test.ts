import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type Tidemark, tidemark } from '../../src/engines/postgres/index.ts'
import { type Guarantee, primary, replica } from '../../src/index.ts'
import { singleReplica } from '../../src/modes/strategies/single-replica.ts'
import { NEVER_STUCK, until } from '../support/database.ts'
import { onReplica } from '../support/replicas.ts'
import { createNotes, type Setup, setUp, withClient } from './setup.ts'

// Writes and reads of clients from a session's pool belong to that session.

let setup: Setup
let db: Tidemark

beforeAll(async () => {
  setup = await setUp()
  db = setup.db
  await createNotes(setup)
})

afterAll(() => setup?.close())

test('the rest of a deadline may be a fraction of a millisecond; an invalid time is refused with an explanation', async () => {
  const session = db.session()
  expect((await session.query('select 1 as n', [], { timeoutMs: 9_999.5 })).rows).toEqual([{ n: 1 }])
  expect(await session.transaction(async () => 'done', { timeoutMs: 9_999.5 })).toBe('done')
  for (const timeoutMs of [-1, Number.NaN, Number.POSITIVE_INFINITY]) {
    expect(() => session.query('select 1', [], { timeoutMs })).toThrow(/timeoutMs must be a number of at least 0/)
  }
})

test('a transaction runs at the requested isolation level, or not at all', async () => {
  const session = db.session()
  const levelOf = (options: object) =>
    session.transaction(async sql => (await sql.query('show transaction_isolation')).rows[0], options)
  expect(await levelOf({ isolationLevel: 'serializable' })).toEqual({ transaction_isolation: 'serializable' })
  await expect(levelOf({ isolation: 'serializable' })).rejects.toThrow('did you mean isolationLevel?')
  await expect(levelOf({ isolationLevel: 'SERIALIZABLE' })).rejects.toThrow(
    "isolationLevel must be 'read committed', 'repeatable read' or 'serializable', not \"SERIALIZABLE\"",
  )
  const inside = session.transaction(sql => sql.query('select 1', [], { on: 'replica' } as never))
  await expect(inside).rejects.toThrow('query() of a transaction has no option "on"')
})

test.each(['side', 'share', 'logEntry', 'waitSignal', 'bookmark', 'routedReads'])(
  "an application cannot pass Tidemark's own field %s",
  async name => {
    const session = db.session()
    const options = { [name]: undefined }

    for (const send of [
      () => session.query('select 1', [], options),
      () => session.query('select 1', [], Object.create(options)),
      () => db.eventual.query('select 1', [], options),
      () => session.transaction(async () => {}, options),
      () => session.transaction(sql => sql.query('select 1', [], options)),
      () => db.withOptions(options, () => db.pool.query('select 1')),
    ]) {
      await expect(async () => send()).rejects.toThrow(`has no option "${name}"`)
    }
  },
)

test('a serializable transaction goes straight to the primary, even if it is read-only', async () => {
  const session = db.session()

  await session.transaction(sql => sql.query('select 1'), { readOnly: true, isolationLevel: 'serializable' })

  expect(session.lastOutcome).toMatchObject({ node: 'primary', reason: 'isolation' })
})

test('a deadline holds for reads without a guarantee, too', async () => {
  await expect(db.eventual.query('select pg_sleep(60)', [], { timeoutMs: 50, on: 'replica' })).rejects.toMatchObject({
    name: 'TimeoutError',
  })
})

describe('what replicas have shown', () => {
  // replica-1 follows the primary, and replica-2 is paused. A read on replica-2 after one on replica-1 shows older data.
  const text = 'shown by replica-1'
  beforeAll(async () => {
    await setup.cluster.pause('replica-2')
    await db.pool.query('insert into notes (text) values ($1)', [text])
    await setup.cluster.caughtUp('replica-1')
  })
  afterAll(async () => {
    await setup.cluster.resume('replica-2')
    await setup.cluster.caughtUp()
  })

  /** How many of twenty reads at once miss what a transaction on replica-1, still open, has shown. */
  async function countMisses(guarantee: Guarantee): Promise<number> {
    for (;;) {
      // However long this takes, the paused replica is not too old.
      const ladder = [singleReplica('replica-1', 0)[0]!, replica({ maxLagMs: 3_600_000 }), primary()]
      const session = db.session(undefined, { guarantee, ladder })
      const client = await session.pool.connect()
      try {
        await client.query('begin read only')
        if ((await setup.nodeOf(client)) !== 'replica-1') continue
        expect((await client.query('select from notes where text = $1', [text])).rowCount).toBe(1)
        // The session would stay with its replica.
        const elsewhere = [singleReplica('replica-2', 0)[0]!, ...ladder]
        const read = () => session.query('select from notes where text = $1', [text], { ladder: elsewhere })
        const results = await Promise.all(Array.from({ length: 20 }, read))
        return results.filter(({ rowCount }) => rowCount === 0).length
      } finally {
        client.release()
      }
    }
  }

  test('is not unseen with monotonic reads', async () => {
    expect(await countMisses('monotonic-reads')).toBe(0)
    expect(await countMisses('read-your-writes')).toBeGreaterThan(0)
  })

  test('an address that hides several servers does not get a transaction that needs a position', async () => {
    const balanced = await tidemark({
      guarantee: 'read-your-writes',
      ...NEVER_STUCK,
      primary: setup.cluster.url('primary'),
      replicas: [{ url: setup.cluster.url('replica-2'), balanced: true }],
      secret: 'only for tests, sixteen bytes and more',
    })
    try {
      const session = balanced.session()
      await session.query("insert into notes (text) values ('balanced')")
      await withClient(session.pool, async client => {
        await client.query('begin read only')
        expect((await client.query("select from notes where text = 'balanced'")).rowCount).toBe(1)
        await client.query('commit')
      })
      // Without a position to ask for, it does.
      await withClient(balanced.session().pool, async client => {
        await client.query('begin read only')
        expect(await setup.nodeOf(client)).toBe('replica-2')
      })
    } finally {
      await balanced.close()
    }
  })
})

describe('what a client commits belongs to the session', () => {
  beforeAll(async () => {
    await setup.cluster.caughtUp()
    await Promise.all(setup.cluster.replicas.map(name => setup.cluster.pause(name)))
  })
  afterAll(async () => {
    await Promise.all(setup.cluster.replicas.map(name => setup.cluster.resume(name)))
    await setup.cluster.caughtUp()
  })

  const ways: Record<string, (client: pg.PoolClient, text: string) => Promise<unknown>> = {
    'BEGIN and COMMIT': async (client, text) => {
      await client.query('begin')
      await client.query('insert into notes (text) values ($1)', [text])
      await client.query('commit')
    },
    'one text': (client, text) => client.query(`begin; insert into notes (text) values ('${text}'); commit`),
    autocommit: (client, text) => client.query('insert into notes (text) values ($1)', [text]),
    'autocommit of a tied client': async (client, text) => {
      await client.query("set application_name = 'tied'")
      await client.query('insert into notes (text) values ($1)', [text])
    },
    'a writing function of a tied client': async (client, text) => {
      await client.query("set application_name = 'tied'")
      await client.query('select add_note($1)', [text])
    },
    'COMMIT AND CHAIN, with the next transaction still open': async (client, text) => {
      await client.query('begin')
      await client.query('insert into notes (text) values ($1)', [text])
      await client.query('commit and chain')
    },
    'a writing cursor in a transaction': async (client, text) => {
      await client.query('begin')
      await client.query(`declare c cursor for select add_note('${text}')`)
      await client.query('fetch all from c')
      await client.query('commit')
    },
    "the driver's own Query": (client, text) =>
      new Promise((resolve, reject) => {
        const query = client.query(new pg.Query(`insert into notes (text) values ('${text}')`))
        query.on('end', resolve).on('error', reject)
      }),
  }
  for (const [name, write] of Object.entries(ways)) {
    test(name, async () => {
      const session = db.session()
      const text = `written by ${name.replaceAll("'", '')}`
      await session.run(async () => {
        const client = await db.pool.connect()
        try {
          await write(client, text)
          expect((await db.pool.query('select from notes where text = $1', [text])).rowCount).toBe(1)
          expect(session.lastOutcome?.node).toBe('primary')
        } finally {
          client.release()
        }
      })
      expect(session.history.writes.isZero).toBe(false)
      // The control: the paused replicas do not have it yet.
      const { rowCount } = await setup.plain['replica-1']!.query('select from notes where text = $1', [text])
      expect(rowCount).toBe(0)
    })
  }

  test('a COMMIT whose answer is lost leaves the session uncertain', async () => {
    const session = db.session()
    await withClient(session.pool, async client => {
      await client.query('begin')
      // Its deferred trigger holds the COMMIT up until the connection is cut.
      await client.query('insert into slow values (1)')
      const { processID } = client as unknown as { processID: number }
      const lost = expect(client.query('commit')).rejects.toMatchObject({ code: '57P01' })
      const isCommitting = async () => {
        const activity = 'select wait_event from pg_stat_activity where pid = $1'
        return (await setup.plain.primary!.query(activity, [processID])).rows[0]?.wait_event === 'PgSleep'
      }
      await until(isCommitting, 'the COMMIT had begun')
      expect(session.history.uncertain).toBe(false)
      await setup.terminate(processID)
      await lost
    })
    expect(session.history.uncertain).toBe(true)
    expect((await session.query('select from slow')).rowCount).toBe(0)
    expect(session.lastOutcome?.node).toBe('primary')
    expect(session.history.uncertain).toBe(false)
    await setup.nothingLeased()
  })

  test('each session gets what was committed under it, also on a client tied long before', async () => {
    const client = await db.pool.connect()
    await client.query("set application_name = 'of nobody'")
    const sessions = [db.session(), db.session()]
    for (const [n, session] of sessions.entries()) {
      await session.run(() => client.query('insert into notes (text) values ($1)', [`of session ${n}`]))
      const { rowCount } = await session.query('select from notes where text = $1', [`of session ${n}`])
      expect(rowCount).toBe(1)
    }
    client.release()
    const bystander = db.session()
    await onReplica(() => bystander.query('select count(*) from notes'))
    expect(bystander.lastOutcome?.node).toMatch(/^replica/)
  })

  test('reading transactions commit nothing: the next read need not wait', async () => {
    const session = db.session()
    await withClient(session.pool, async client => {
      await client.query('begin')
      await client.query('select count(*) from notes')
      await client.query('commit')
    })
    expect(session.history.writes.isZero).toBe(true)
    expect(await setup.nodeOf(session)).toMatch(/^replica/)
  })

  test('monotonic reads: what a transaction on the primary has shown is not unseen afterwards', async () => {
    for (const tie of ['begin', "set application_name = 'tied'"]) {
      const session = db.session(undefined, { guarantee: 'monotonic-reads' })
      const text = `seen after ${tie}`
      await db.pool.query('insert into notes (text) values ($1)', [text])
      await withClient(session.pool, async client => {
        await client.query(tie)
        expect((await client.query('select from notes where text = $1', [text])).rowCount).toBe(1)
        // While the transaction is still open.
        expect((await session.query('select from notes where text = $1', [text])).rowCount).toBe(1)
      })
    }
  })
})
