/** The table's rows: one statement of each kind. All of them run on the primary. */
import type { Engine } from '../table/servers.ts'

const FUNCTION = {
  postgres: "CREATE FUNCTION visit() RETURNS int LANGUAGE sql AS 'INSERT INTO visits VALUES (1) RETURNING id'",
  mysql: 'CREATE FUNCTION visit() RETURNS int DETERMINISTIC BEGIN INSERT INTO visits VALUES (1); RETURN 1; END',
}

export const schema = (engine: Engine) => [
  'CREATE TABLE visits (id int)',
  'CREATE TABLE albums (id int)',
  FUNCTION[engine],
  'CREATE VIEW visiting AS SELECT visit() AS n',
  'CREATE VIEW listing AS SELECT id FROM albums',
]

const ON_BOTH = {
  read: '/* tidemark: primary */ SELECT id FROM albums',
  'read of a view': '/* tidemark: primary */ SELECT id FROM listing',
  'locking read': 'SELECT id FROM albums FOR SHARE',
  'read too long to parse': `SELECT id FROM albums WHERE ${' '.repeat(300_000)} id = 1`,
  'function that writes': 'SELECT visit()',
  'view that writes': '/* tidemark: primary */ SELECT n FROM visiting',
  write: 'INSERT INTO visits VALUES (2)',
}

export const STATEMENTS = {
  postgres: {
    ...ON_BOTH,
    setting: "SET app.tenant = 'ann'",
    'setting by SELECT': "SELECT set_config('app.tenant', 'ann', false)",
    lock: 'SELECT pg_advisory_xact_lock_shared(1)',
    LISTEN: 'LISTEN jobs',
  },
  mysql: {
    ...ON_BOTH,
    setting: 'SET @tenant = 1',
    'setting by SELECT': 'SELECT @tenant := 1',
    'setting from a table': 'SET @albums = (SELECT count(*) FROM albums)',
    lock: "SELECT GET_LOCK('job', 0)",
  },
}
