/**
 * Scripts that check out a client for each statement. On a plain pool they always get the same connection, so each statement sees the
 * state of the earlier ones. Through Tidemark, a script must see the same, up to a statement that is refused.
 */
import * as fc from 'fast-check'

export type Engine = 'postgres' | 'mysql'

/** Checks out a client, sends the text, releases the client, and resolves to the rows. */
export type Send = (text: string) => Promise<unknown[]>

export const REFUSED = 'refused'

export const SCRIPT_SCHEMA: Record<Engine, readonly string[]> = {
  postgres: [
    'CREATE TABLE entries (n int)',
    'CREATE SCHEMA acme',
    'CREATE ROLE ann',
    'GRANT ALL ON entries TO ann',
    'GRANT SET ON PARAMETER session_replication_role TO ann',
    "CREATE FUNCTION public.set_tenant(name text) RETURNS text LANGUAGE sql AS $$ SELECT set_config('app.tenant', name, false) $$",
    'CREATE PROCEDURE public.become(name text) LANGUAGE plpgsql AS $$ BEGIN PERFORM public.set_tenant(name); END $$',
    "CREATE PROCEDURE public.add_entry() LANGUAGE plpgsql AS $$ BEGIN SET work_mem = '4MB'; INSERT INTO public.entries VALUES (7); END $$",
  ],
  mysql: [
    'CREATE TABLE entries (n int)',
    'CREATE DATABASE acme',
    'CREATE FUNCTION set_tenant(name text) RETURNS text NO SQL BEGIN SET @tenant = name; RETURN name; END',
    'CREATE PROCEDURE become(name text) DO set_tenant(name)',
    'CREATE PROCEDURE add_entry() BEGIN SET @n = 7; INSERT INTO entries VALUES (@n); END',
  ],
}

/** The last one of each shows all state that the others can leave. */
const STATEMENTS: Record<Engine, readonly string[]> = {
  postgres: [
    'BEGIN',
    'BEGIN READ ONLY',
    'BEGIN ISOLATION LEVEL REPEATABLE READ',
    'COMMIT',
    'ROLLBACK',
    'SET ROLE ann',
    'RESET ROLE',
    'SET search_path = acme, public',
    "SET TIME ZONE 'Asia/Tokyo'",
    'RESET timezone',
    'SET array_nulls = off',
    "SET LOCAL app.tenant = 'local'",
    "SELECT set_config('app.tenant', 'bob', false)",
    "SELECT public.set_tenant('ann')",
    "CALL public.become('cy')",
    "DO $$ BEGIN SET app.tenant = 'di'; END $$",
    'SET session_replication_role = replica',
    'SET session_replication_role = origin',
    'RESET ALL',
    'SELECT pg_try_advisory_lock(7)',
    'SELECT pg_advisory_unlock(7)',
    'CREATE TEMP TABLE entries (n int)',
    'DROP TABLE pg_temp.entries',
    'INSERT INTO entries VALUES (1)',
    'CALL public.add_entry()',
    'SELECT 1 / 0',
    `SELECT current_user, current_schema(), current_setting('timezone') AS zone, current_setting('array_nulls') AS nulls,
      coalesce(current_setting('app.tenant', true), '') AS tenant, current_setting('session_replication_role') AS checks,
      current_setting('transaction_isolation') AS isolation, (SELECT count(*) FROM entries)`,
  ],
  mysql: [
    'BEGIN',
    'START TRANSACTION READ ONLY',
    'SET TRANSACTION READ ONLY',
    'COMMIT',
    'ROLLBACK',
    'SET autocommit = 0',
    'USE acme',
    "SET time_zone = '+09:00'",
    'SET time_zone = DEFAULT',
    'SET NAMES latin1',
    "SET @tenant = 'bob'",
    'SET @tenant = NULL',
    "SELECT app.set_tenant('ann')",
    "CALL app.become('cy')",
    'SET foreign_key_checks = 0',
    'SET foreign_key_checks = 1',
    "SELECT GET_LOCK('job', 0)",
    "SELECT RELEASE_LOCK('job')",
    'CREATE TEMPORARY TABLE app.entries (n int)',
    'DROP TEMPORARY TABLE app.entries',
    'INSERT INTO app.entries VALUES (1)',
    'CALL app.add_entry()',
    'SELECT nonsense',
    `SELECT DATABASE(), @@time_zone, CAST(@tenant AS char) AS tenant, @@foreign_key_checks, @@collation_connection,
      (SELECT count(*) FROM app.entries)`,
  ],
}

/** Each script ends by showing its state and writing a row. */
export function scriptsOf(engine: Engine): fc.Arbitrary<string[]> {
  const statements = STATEMENTS[engine]
  const [show, insert] = [statements.at(-1)!, statements.find(text => text.startsWith('INSERT'))!]
  const statement = fc.oneof(
    { weight: 4, arbitrary: fc.constantFrom(...statements) },
    { weight: 1, arbitrary: fc.constant(show) },
  )
  return fc.array(statement, { minLength: 1, maxLength: 6 }).map(texts => [...texts, show, insert, show])
}

/** What each statement has returned. A script stops at a refusal, and goes on after any other error. */
export async function play(script: readonly string[], send: Send): Promise<unknown[]> {
  const answers: unknown[] = []
  for (const text of script) {
    const answer = await send(text).catch(({ code }) => (code === 'TIDEMARK_CONFIGURATION' ? REFUSED : `error ${code}`))
    answers.push(answer)
    if (answer === REFUSED) break
  }
  return answers
}
