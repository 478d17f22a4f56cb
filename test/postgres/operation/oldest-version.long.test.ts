/** PostgreSQL 13, which `startCluster()` cannot run. `npm run setup:servers` installs it. `TIDEMARK_OTHER_BIN` names another one. */
import { execFileSync } from 'node:child_process'
import { chownSync, existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Tidemark, tidemark } from '../../../src/engines/postgres/index.ts'
import { collationsQuery } from '../../../src/engines/postgres/server/settings/collations.ts'
import { SECRET, until } from '../../support/database.ts'

const BIN = process.env.TIDEMARK_OTHER_BIN ?? join(import.meta.dirname, '../../../.tmp/postgresql-13/bin')
const USER = process.getuid?.() === 0 ? { uid: 65_534, gid: 65_534 } : undefined
const PORTS = { primary: 5_001, replica: 5_002 }

const SCHEMA = `
  CREATE DOMAIN positive AS int CHECK (VALUE > 0);
  CREATE TYPE span AS RANGE (subtype = int);
  CREATE TABLE notes (id serial, sizes positive[], during span);
  CREATE TABLE others (id int);
  CREATE FUNCTION tenant() RETURNS text STABLE LANGUAGE sql AS $$ SELECT current_setting('app.tenant', true) $$;
  ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
  CREATE POLICY own ON notes USING (tenant() IS NULL);
  CREATE VIEW all_notes AS SELECT id, tenant() FROM notes`

describe.skipIf(!existsSync(join(BIN, 'postgres')))('the oldest version of PostgreSQL', () => {
  let folder: string
  let db: Tidemark
  let replica: pg.Client
  const warnings: string[] = []
  const run = (program: string, ...args: string[]) => execFileSync(program, args, { ...USER, cwd: folder, stdio: 'ignore' })
  // The servers listen only on sockets in their folder.
  const configOf = (name: keyof typeof PORTS) => ({ host: folder, port: PORTS[name], user: 'postgres', database: 'postgres' })
  const open = (config = {}) =>
    tidemark({
      guarantee: 'read-your-writes',
      primary: { name: 'primary', config: configOf('primary') },
      replicas: [{ name: 'replica', config: configOf('replica') }],
      secret: SECRET,
      logger: { warn: line => void warnings.push(String(line)) },
      ...config,
    })
  const nodeFor = async (text: string, session = db.session()) => {
    await session.query(text)
    return session.lastOutcome?.node
  }

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'tidemark-13-'))
    if (USER) chownSync(folder, USER.uid, USER.gid)
    run(join(BIN, 'initdb'), '-D', 'primary', '-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--no-locale', '--no-sync')
    run('cp', '-R', '-p', 'primary', 'replica')
    run('touch', 'replica/standby.signal')
    const follows = `-c primary_conninfo='host=${folder} port=${PORTS.primary} user=postgres'`
    for (const [name, port] of Object.entries(PORTS))
      run(join(BIN, 'pg_ctl'), 'start', '-D', name, '-l', `${name}.log`, '-o', `-F -h '' -k ${folder} -p ${port} ${follows}`)
    replica = new pg.Client(configOf('replica'))
    await replica.connect()
    await until(async () => (await replica.query('SELECT FROM pg_stat_wal_receiver')).rowCount === 1, 'the replica follows')
    db = await open({ scopes: 'tables' })
    await db.pool.query(SCHEMA)
  })

  afterAll(async () => {
    await db?.close()
    await replica?.end()
    for (const name of ['replica', 'primary']) run(join(BIN, 'pg_ctl'), 'stop', '-D', name, '-m', 'immediate')
    rmSync(folder, { recursive: true })
  })

  test('replicas serve views and policies, and an author sees their own write', async () => {
    await until(async () => (await nodeFor('TABLE all_notes')) === 'replica', 'the replica serves')
    const author = db.session()
    await replica.query('SELECT pg_wal_replay_pause()')
    await author.query('INSERT INTO notes DEFAULT VALUES')
    expect((await author.query('SELECT id FROM notes')).rows).toEqual([{ id: 1 }])
    await replica.query('SELECT pg_wal_replay_resume()')
    await until(async () => (await nodeFor('TABLE notes', author)) === 'replica', 'the replica serves the author')
    expect(warnings).toEqual([])
  })

  test('the versions of the collations are listed', async () => {
    const { rows } = await replica.query(collationsQuery(130_000))
    expect(rows).toContainEqual({ name: 'default', provider: 'd', version: null })
  })

  test('a migration by another program is noticed', async () => {
    await until(async () => (await nodeFor('SELECT tenant()')) === 'replica', 'the replica serves')
    const other = new pg.Client(configOf('primary'))
    await other.connect()
    await other.query('ALTER FUNCTION tenant VOLATILE').finally(() => other.end())
    await until(async () => (await nodeFor('SELECT tenant()')) === 'primary', 'the primary serves')
  })

  test('`latest` sees the write of another process', async () => {
    const reader = await open({ guarantee: 'latest' })
    onTestFinished(() => reader.close())
    await until(async () => (await nodeFor('TABLE others', reader.session())) === 'replica', 'the replica serves')
    await replica.query('SELECT pg_wal_replay_pause()')
    await db.session().query('INSERT INTO others VALUES (1)')
    expect((await reader.pool.query('TABLE others')).rows).toEqual([{ id: 1 }])
  })

  test('the canary finds a publication of all tables', async () => {
    const log: string[] = []
    await using own = await open({ logger: { warn: (line: string) => log.push(line) } })
    await own.background.pool.query('CREATE PUBLICATION everything FOR ALL TABLES')
    own.canary({ everyMs: 100 })
    await until(() => log.some(line => line.includes('the publication "everything"')), 'the canary logs the publication')
    await own.background.pool.query('DROP PUBLICATION everything')
  })
})
