/** Just after a migration, a replica may not have replayed it. Then the primary answers, so no reader gets an error. */
import type pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { PostgresSession, Tidemark } from '../../../src/engines/postgres/index.ts'
import { type Cluster, startCluster } from '../../../src/testing/index.ts'
import { openWaiting, until } from '../../support/database.ts'

let cluster: Cluster
let db: Tidemark

beforeAll(async () => {
  cluster = await startCluster({ replicas: 2 })
  await cluster.query('primary', `CREATE TYPE state AS ENUM ('draft')`)
  await cluster.query('primary', `CREATE TABLE notes (id int PRIMARY KEY, body text, state state DEFAULT 'draft')`)
  await cluster.query('primary', `INSERT INTO notes VALUES (1, 'old')`)
  await cluster.caughtUp()
  db = await openWaiting(cluster)
})
afterAll(async () => {
  await db?.close()
  await cluster?.close()
})

/** Runs `work` while the replicas lack the migration. Another client runs the migration, so no token includes it. */
async function whileReplicasLack(migration: string, work: () => Promise<void>): Promise<void> {
  await Promise.all(cluster.replicas.map(name => cluster.pause(name)))
  try {
    await cluster.query('primary', migration)
    await work()
  } finally {
    await Promise.all(cluster.replicas.map(name => cluster.resume(name)))
    await cluster.caughtUp()
  }
}

const onReplica = { node: expect.stringMatching(/^replica/) }

describe('what a lagging replica does not know', () => {
  test.each([
    ['a column', 'ALTER TABLE notes ADD COLUMN extra int DEFAULT 7', 'SELECT extra AS value FROM notes', 7],
    ['a new name', 'ALTER TABLE notes RENAME COLUMN body TO contents', 'SELECT contents AS value FROM notes', 'old'],
    [
      'a value of an enumeration',
      `ALTER TYPE state ADD VALUE 'done'`,
      `SELECT count(*)::int AS value FROM notes WHERE state = 'done'`,
      0,
    ],
    ['a right', 'GRANT SELECT ON secrets TO reader', 'SELECT value FROM secrets', 42],
  ])('%s: the primary answers', async (_, migration, text, value) => {
    await cluster.query('primary', 'DROP TABLE IF EXISTS secrets')
    await cluster.query('primary', 'CREATE TABLE secrets AS SELECT 42 AS value')
    await cluster.query(
      'primary',
      `DO $$ BEGIN CREATE ROLE reader LOGIN PASSWORD 'reader'; EXCEPTION WHEN duplicate_object THEN END $$`,
    )
    await cluster.query('primary', 'GRANT pg_monitor TO reader; GRANT SELECT ON notes TO reader')
    await cluster.caughtUp()
    const url = (name: string) => cluster.url(name).replace(/\/\/postgres:[^@]*@/, '//reader:reader@')
    const reader = await openWaiting(cluster, { nodes: cluster.nodes.map(name => ({ name, url: url(name) })) })
    try {
      await whileReplicasLack(migration, async () => {
        const session = reader.session()
        expect((await session.query(text)).rows).toEqual([{ value }])
        expect(session.lastOutcome).toMatchObject({ node: 'primary', fallback: 'behind', reroutes: 1 })
        const read = (readingSession: PostgresSession) =>
          readingSession.transaction(async transaction => (await transaction.query(text)).rows, { readOnly: true })
        expect(await read(reader.session())).toEqual([{ value }])
      })
      // It is no property of the text.
      const session = reader.session()
      await session.query(text)
      expect(session.lastOutcome).toMatchObject(onReplica)
    } finally {
      await reader.close()
    }
  })

  test('the first rows of a materialized view: the primary answers, and replicas do once they have them', async () => {
    const text = 'SELECT total FROM totals'
    await cluster.query('primary', 'CREATE MATERIALIZED VIEW totals AS SELECT 7 AS total WITH NO DATA')
    await cluster.caughtUp()
    await whileReplicasLack('REFRESH MATERIALIZED VIEW totals', async () => {
      await until(async () => {
        const session = db.session()
        expect((await session.query(text)).rows).toEqual([{ total: 7 }])
        return session.lastOutcome!.reroutes > 0
      }, 'a replica has refused the read')
    })

    await until(async () => {
      const session = db.session()
      await session.query(text)
      return session.lastOutcome!.node.startsWith('replica')
    }, 'a replica serves the view')
  })

  test('a table', async () => {
    await whileReplicasLack('CREATE TABLE tags (body text)', async () => {
      // While the snapshot of the catalog does not know it, it goes to the primary anyway. The next one comes from there, and does.
      await until(async () => {
        const session = db.session()
        expect((await session.query('SELECT body FROM tags')).rows).toEqual([])
        expect(session.lastOutcome).toMatchObject({ node: 'primary' })
        return session.lastOutcome!.fallback === 'behind'
      }, 'it has been sent to a replica')
    })
  })
})

test('an unknown name is an error as before', async () => {
  await expect(db.session().query('SELECT nonsense FROM notes')).rejects.toMatchObject({ code: '42703' })
  await expect(
    db.session().transaction(transaction => transaction.query('SELECT nonsense FROM notes'), { readOnly: true }),
  ).rejects.toMatchObject({ code: '42703' })
})

test('without a primary, what the replica says is the answer', async () => {
  const alone = await openWaiting(cluster, { nodes: cluster.replicas.map(name => ({ name, url: cluster.url(name) })) })
  try {
    await expect(alone.session().query('SELECT nonsense FROM notes')).rejects.toMatchObject({ code: '42703' })
  } finally {
    await alone.close()
  }
})

test('a prepared statement whose columns have changed is prepared anew, and goes on reading from replicas', async () => {
  const read = async () => {
    const session = db.session()
    const { rows } = await session.query({ name: 'all notes', text: 'SELECT * FROM notes', values: [] })
    return { columns: Object.keys(rows[0]!).length, node: session.lastOutcome!.node }
  }
  const before = (await Promise.all(Array.from({ length: 4 }, read)))[0]!.columns
  await cluster.query('primary', 'ALTER TABLE notes ADD COLUMN more int')
  await cluster.caughtUp()
  await until(async () => {
    const { columns, node } = await read()
    expect(columns).toBe(before + 1)
    return node.startsWith('replica')
  }, 'replicas serve it again')
})

class Template {
  readonly name: string
  constructor(name: string) {
    this.name = name
  }
  get text() {
    return 'UPDATE notes SET id = id RETURNING *'
  }
}

test.each<[string, (config: pg.QueryConfig) => Promise<pg.QueryResult>]>([
  ['a read', config => db.session().query(config, undefined, { on: 'primary' })],
  ['a write', config => db.session().query({ ...config, text: 'UPDATE notes SET id = id RETURNING *' })],
  ['a write without a session', config => db.pool.query({ ...config, text: 'UPDATE notes SET id = id RETURNING *' })],
  // As the libraries for SQL templates have it.
  ['a write whose text is a getter', config => db.session().query(new Template(config.name!))],
])('the same on the primary: %s', async (name, query) => {
  const read = async () => Object.keys((await query({ name, text: 'SELECT * FROM notes' })).rows[0]!)
  const before = await read()
  await cluster.query('primary', 'ALTER TABLE notes ADD COLUMN another int')
  expect(await read()).toEqual([...before, 'another'])
  await cluster.query('primary', 'ALTER TABLE notes DROP COLUMN another')
})

test('the same when a read goes to the primary, because the replicas lack the user’s write', async () => {
  const session = db.session()
  const read = async () => {
    await session.query('UPDATE notes SET id = id')
    return Object.keys((await session.query({ name: 'own notes', text: 'SELECT * FROM notes' })).rows[0]!)
  }
  await Promise.all(cluster.replicas.map(name => cluster.pause(name)))
  try {
    await read()
    await cluster.query('primary', 'ALTER TABLE notes ADD COLUMN newest int')
    expect(await read()).toContain('newest')
    expect(session.lastOutcome).toMatchObject({ node: 'primary' })
  } finally {
    await Promise.all(cluster.replicas.map(name => cluster.resume(name)))
  }
})
