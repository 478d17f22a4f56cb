import { expect, test } from 'vitest'
import { systemClock } from '../../../core/time/clock.ts'
import { stateSyntax } from '../../mysql/send/state-syntax.ts'
import { STATE_SYNTAX } from '../../postgres/send/state-syntax.ts'
import { StateReader, type StateSyntax } from './state-reader.ts'

const SYNTAXES = { postgres: STATE_SYNTAX, mysql: stateSyntax(() => undefined) }

function readerOf(engine: keyof typeof SYNTAXES, bodies: Record<string, string> = {}) {
  const routinesNamed = async () => Object.entries(bodies).map(([name, body]) => ({ name, body }))
  return new StateReader({ ...SYNTAXES[engine], routinesNamed } as StateSyntax<never>, systemClock)
}

test.for([
  ['postgres', 'SET SESSION AUTHORIZATION ann', ['role:session_authorization'], []],
  ['postgres', `/* why */ SET SESSION "search_path" TO a; SET TIME ZONE 'UTC'`, ['tenant:search_path', 'setting:timezone'], []],
  ['postgres', "SET LOCAL ROLE ann; SET LOCAL work_mem = '1MB'", ['local:role'], []],
  ['postgres', 'SET ROLE ann; RESET ROLE', [], ['role:role']],
  ['postgres', "UPDATE t SET role = 'x; set role ann'", [], []],
  ['postgres', 'CREATE TEMP VIEW "Scratch" AS SELECT 1', ['temporary:scratch'], []],
  ['postgres', 'DROP TABLE IF EXISTS a, pg_temp.b CASCADE', [], ['temporary:a', 'temporary:b']],
  [
    'mysql',
    'SET @a = 1, SESSION sql_mode = "", @@unique_checks = 0',
    ['tenant:@a', 'setting:sql_mode', 'check:unique_checks'],
    [],
  ],
  ['mysql', 'SELECT 1, 2 INTO @a, @b', ['tenant:@a', 'tenant:@b'], []],
  ['mysql', "UPDATE t SET a = 'it\\'s; set @a = 1'", [], []],
  ['mysql', '/*!40014 SET @old=@@UNIQUE_CHECKS, UNIQUE_CHECKS=0 */;', ['tenant:@old', 'check:unique_checks'], []],
  ['mysql', 'SET FOREIGN_KEY_CHECKS=1', [], ['check:foreign_key_checks']],
] as const)('%s: %s', ([engine, text, makes, ends]) => {
  expect(readerOf(engine).changesBy(text)).toEqual({ makes, ends })
})

test.for([
  ['postgres', true, "BEGIN SELECT id INTO t FROM tenants; PERFORM set_config('app.tenant', t, false); END"],
  ['postgres', true, "BEGIN EXECUTE format('SET search_path TO %I', name); END"],
  ['postgres', true, 'SELECT pg_try_advisory_lock(id)'],
  ['postgres', true, 'BEGIN CREATE TEMP TABLE scratch (n int); END'],
  ['postgres', true, "BEGIN INSERT INTO logins VALUES (name); PERFORM set_config('app.tenant', name, false); END"],
  ['postgres', false, "BEGIN PERFORM set_config('app.actor', name, false); UPDATE t SET n = 1; END"],
  ['postgres', false, "SELECT set_config('app.tenant', name, true)"],
  ['postgres', false, 'BEGIN SET search_path = a; RETURN QUERY SELECT * FROM t; END'],
  ['postgres', false, 'BEGIN SET ROLE ann; CREATE SCHEMA a; END'],
  ['postgres', false, 'BEGIN PERFORM pg_advisory_lock(1); PERFORM pg_advisory_unlock(1); END'],
  ['mysql', true, 'BEGIN IF a THEN SET @tenant = 1; ELSE SET @tenant = 2; END IF; END'],
  ['mysql', true, 'RETURN @tenant := name'],
  ['mysql', false, 'BEGIN DECLARE n int; SET n = 1; RETURN n; END'],
  ['mysql', false, 'BEGIN SELECT count(*) INTO @n FROM t; RETURN @n; END'],
  ['mysql', false, 'BEGIN SET @rank = 0; SELECT @rank := @rank + 1, name FROM t; END'],
  ['mysql', true, 'BEGIN INSERT INTO runs VALUES (1); RETURN GET_LOCK(name, 0); END'],
  ['mysql', false, 'BEGIN SET @last = 0; SELECT n - @last, @last := n FROM t; END'],
  ['mysql', true, 'SELECT @tenant := id FROM tenants WHERE name = given'],
  ['mysql', false, 'BEGIN DELETE FROM t; SET @deleted = ROW_COUNT(); END'],
] as const)('%s: that a routine only leaves state is %s for %s', async ([engine, isOnly, body]) => {
  const reader = readerOf(engine, { outer: 'SELECT inner(1)', inner: body })
  expect(await reader.lookUp('SELECT outer(1)', undefined as never)).toMatchObject({ isOnly, unknown: [] })
})

test.for([
  ['result:@n', 'BEGIN SELECT * FROM t; SET @n = FOUND_ROWS(); END'],
  ['result:@n', 'BEGIN SELECT @n := id, name FROM t; END'],
  ['tenant:@n', 'BEGIN SELECT @n := id FROM t ORDER BY a, b; END'],
  ['tenant:@n', 'BEGIN SELECT id INTO found FROM t; SET @n = found; END'],
  ['tenant:@n tenant:@m', 'BEGIN SELECT @n := id, @m := role FROM t; END'],
  ['tenant:@n', 'BEGIN SET @n = (SELECT id FROM t); END'],
])('mysql: a routine leaves %s by %s', async ([names, body]) => {
  const reader = readerOf('mysql', { outer: 'CALL inner(1)', inner: body })
  expect(await reader.lookUp('SELECT outer(1)', undefined as never)).toMatchObject({ makes: names.split(' '), isOnly: true })
})

test('a DO block that defines a routine does not leave that routine’s state', () => {
  const text = 'DO $$ BEGIN CREATE FUNCTION f() RETURNS void AS $f$ BEGIN NULL; SET ROLE ann; END $f$ LANGUAGE plpgsql; END $$'
  expect(readerOf('postgres').changesByCalls(text).isOnly).toBe(false)
})
