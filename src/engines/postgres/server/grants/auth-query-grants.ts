/** The SQL that lets the proxy's user read the secrets of ordinary roles, one at a time, and nothing else of `pg_authid`. */
import { literal } from './grants.ts'

export const AUTH_QUERY = 'SELECT * FROM tidemark_auth.secret_of($1)'

/**
 * One statement, which can be run again. The function has its owner's rights, so a schema or a function of that name that
 * somebody else has made is refused. Default privileges may have given the function to others, and are taken back.
 */
export function authQueryGrantsFor(roles: readonly string[]): string {
  return `-- For: tidemark proxy --auth-query '${AUTH_QUERY}'
-- It takes a superuser. These roles can then read other roles' SCRAM secrets, so give the proxy a role of its own.
DO $grants$
DECLARE
  callers pg_catalog.text[] := ARRAY[${roles.map(literal).join(', ')}];
  caller pg_catalog.text;
  is_new boolean := pg_catalog.to_regnamespace('tidemark_auth') IS NULL;
  search_path pg_catalog.text := pg_catalog.current_setting('search_path');
BEGIN
  SET LOCAL search_path = pg_catalog, pg_temp;
  IF is_new THEN CREATE SCHEMA tidemark_auth; END IF;
  IF EXISTS (SELECT FROM pg_authid WHERE NOT rolsuper AND oid <> to_regrole(quote_ident(current_user)) AND oid IN (
    SELECT nspowner FROM pg_namespace WHERE nspname = 'tidemark_auth'
    UNION SELECT proowner FROM pg_proc WHERE pronamespace = to_regnamespace('tidemark_auth'))
  ) THEN RAISE 'the schema tidemark_auth, or a function in it, belongs to a role that is no superuser'; END IF;
  CREATE OR REPLACE FUNCTION tidemark_auth.secret_of(login text, OUT name text, OUT secret text) RETURNS SETOF record
  LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
    SELECT rolname::text, rolpassword FROM pg_authid
    WHERE rolname = login::name AND rolcanlogin AND NOT rolsuper AND NOT rolreplication AND coalesce(rolvaliduntil > now(), true)
  $body$;
  REVOKE ALL ON FUNCTION tidemark_auth.secret_of(text) FROM PUBLIC;
  FOR caller IN SELECT grantee::regrole::text FROM pg_proc, aclexplode(proacl)
    WHERE is_new AND oid = 'tidemark_auth.secret_of(text)'::regprocedure AND grantee <> proowner
  LOOP
    EXECUTE format('REVOKE ALL ON FUNCTION tidemark_auth.secret_of(text) FROM %s', caller);
  END LOOP;
  FOREACH caller IN ARRAY callers LOOP
    EXECUTE format('GRANT USAGE ON SCHEMA tidemark_auth TO %1$I; GRANT EXECUTE ON FUNCTION tidemark_auth.secret_of(text) TO %1$I', caller);
  END LOOP;
  PERFORM set_config('search_path', search_path, true);
END $grants$;`
}
