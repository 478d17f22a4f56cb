/**
 * Reading by table ignores some changes of the catalog (`wal/table-files.ts`). This shows that every other kind of DDL still counts
 * for all tables, on the oldest version with `pg_walinspect` and on that of the test clusters. `TIDEMARK_OTHER_BIN` names another one.
 */
import { existsSync } from 'node:fs'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { LatestAnswer } from '../../../src/core/engine/engine.ts'
import { TableMarks } from '../../../src/core/latest/table-marks.ts'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { tableLogGrantsFor } from '../../../src/engines/postgres/server/grants/table-log-grants.ts'
import { startCluster } from '../../../src/testing/index.ts'
import { partsOf } from '../../support/inside.ts'
import { PATIENCE_MS } from '../../support/patience.ts'
import { startSinglePostgres } from '../../support/single-postgres.ts'
import { HARMLESS, SCHEMA, SCHEMA_CHANGES, WITHOUT_NEW_MEANING } from './ddl-statements.ts'

const OLDEST = process.env.TIDEMARK_OTHER_BIN ?? '/usr/lib/postgresql/15/bin'
const SETTINGS = { autovacuum: 'off', max_prepared_transactions: '1', allow_in_place_tablespaces: 'on' }

async function startNewest() {
  const cluster = await startCluster({ replicas: 0, settings: SETTINGS })
  return { config: { connectionString: cluster.url('primary') }, close: () => cluster.close() }
}

describe.each([
  { version: 'oldest', isInstalled: existsSync(OLDEST), start: () => startSinglePostgres(OLDEST, SETTINGS) },
  { version: 'newest', isInstalled: true, start: startNewest },
])('on the $version version', ({ isInstalled, start }) => {
  describe.runIf(isInstalled)('a read of a table that nobody has changed', () => {
    let server: Awaited<ReturnType<typeof start>>
    let client: pg.Client
    let db: Tidemark
    let followed: { marks: TableMarks; answer: LatestAnswer } | undefined

    beforeAll(async () => {
      server = await start()
      client = new pg.Client(server.config)
      await client.connect()
      for (const sql of [SCHEMA, tableLogGrantsFor(['postgres'])]) await client.query(sql)
      db = await tidemark({ primary: { config: server.config }, pollTimeoutMs: PATIENCE_MS, logger: { warn() {} } })
      await readPart()
    })

    afterAll(async () => {
      await db?.close()
      await client?.end()
      await server?.close()
    })

    async function readPart() {
      const { executor, nodes } = partsOf(db).core
      const answer = await nodes[0]!.latest(PATIENCE_MS)
      const marks = followed?.marks ?? new TableMarks(answer.seen.applied!)
      const request = { from: marks.readTo, isFirst: followed === undefined, answer, previous: followed?.answer }
      const part = await executor.context.engine.readLog!(nodes[0]!, request, PATIENCE_MS)
      marks.enter(part, answer.seen.applied!)
      followed = { marks, answer }
      return { ...part, needed: marks.markOf(['table:untouched']), hasUnread: marks.hasUnread }
    }

    /** Reads the log until nothing is unread, so that only the statement's records decide. */
    async function readAll() {
      let isSchemaChanged = false
      for (;;) {
        await client.query("SELECT pg_logical_emit_message(true, 'flush', '')")
        const part = await readPart()
        isSchemaChanged ||= part.isSchemaChanged === true
        if (!part.hasUnread) return { needed: part.needed, isSchemaChanged }
      }
    }

    async function effectsOf(statements: readonly string[]) {
      const effects = []
      for (const sql of statements) {
        const before = await readAll()
        for (const each of sql.split(' THEN ')) await client.query(each)
        const { needed, isSchemaChanged } = await readAll()
        effects.push({ sql, isNeeded: needed > before.needed, isSchemaChanged })
      }
      return effects
    }

    test('needs neither statistics nor new indexes', async () => {
      expect((await effectsOf(HARMLESS)).filter(each => each.isNeeded || each.isSchemaChanged)).toEqual([])
    })

    test('needs the other changes of catalogs', async () => {
      expect((await effectsOf(WITHOUT_NEW_MEANING)).filter(each => !each.isNeeded)).toEqual([])
    })

    // These tables are laid out as TimescaleDB's are. Its compression is in no package of Debian.
    test("needs a change of a hypertable's compressed rows, but not of its other chunks", async () => {
      await client.query(`CREATE SCHEMA _timescaledb_internal; CREATE TABLE metrics (n int);
        CREATE TABLE _timescaledb_internal.chunk () INHERITS (metrics); CREATE TABLE _timescaledb_internal.compressed (n int);
        CREATE TABLE _timescaledb_internal.compressed_chunk () INHERITS (_timescaledb_internal.compressed)`)
      const inserts = ['chunk', 'compressed_chunk'].map(table => `INSERT INTO _timescaledb_internal.${table} VALUES (1)`)
      // The first change of a file may count for all tables.
      await effectsOf(inserts)
      expect((await effectsOf(inserts)).map(each => each.isNeeded)).toEqual([false, true])
    })

    test('needs each change of the schema, after which its tables are looked up again', async () => {
      expect((await effectsOf(SCHEMA_CHANGES)).filter(each => !each.isNeeded || !each.isSchemaChanged)).toEqual([])
    })
  })
})
