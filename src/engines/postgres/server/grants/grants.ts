/**
 * The SQL that gives a role the rights that Tidemark needs: to know a server's position, and which writes a failover
 * has preserved. The role may call one function that answers these queries, and set the token store's mark.
 *
 * PostgreSQL's own grants allow far more. `pg_monitor` shows the running statements of every user. `REPLICATION` lets
 * a role copy the whole cluster.
 *
 * So the function runs with the rights of a role that cannot log in, and applications may only call it. It takes no
 * text, and all names in it are looked up in `pg_catalog`. So a caller cannot make it do anything else.
 *
 * Callers get their right as members of a second role. A membership ends with its member, while a right of the member's
 * own would make `DROP ROLE` fail.
 */
import { CREATE_MARK_TABLE, LACKS_MARK_TABLE, MARK_SCHEMA, MARK_TABLE, PUBLISH_MARK_TABLE } from './mark-schema.ts'

export const OWNER = 'tidemark_server'
export const CALLER = 'tidemark_caller'

/**
 * The schemas in which the function may be. The second is used if the first name is taken: by a schema of the
 * application, or by a role. A schema with a role's name comes first in that role's search path, so the role would try
 * to create its tables there.
 */
export type FunctionSchema = 'tidemark' | typeof OWNER

/**
 * SQL that calls Tidemark's function and returns its answer as a row. `withHistory`: also the columns that Tidemark
 * needs only after a failover.
 */
export function serverFunction(schema: FunctionSchema, withHistory = false): string {
  return `${schema}.server(${withHistory})`
}

/**
 * SQL for the {@link FunctionSchema} in which the present role may call Tidemark's function, or NULL. Ask this before
 * any query that names the function. Otherwise that query fails, since PostgreSQL resolves all names before it runs a
 * query.
 *
 * Only a function of the right owner counts. A function of the same name by another user would run with the rights of
 * the application. There is no join, since every new connection has to plan this.
 */
export const FUNCTION_SCHEMA = `(SELECT pronamespace::pg_catalog.regnamespace::pg_catalog.name FROM pg_catalog.pg_proc
         WHERE proname OPERATOR(pg_catalog.=) 'server' AND prosecdef
           AND (pg_catalog.oideq(pronamespace, pg_catalog.to_regnamespace('tidemark'))
             OR pg_catalog.oideq(pronamespace, pg_catalog.to_regnamespace('${OWNER}')))
           AND pg_catalog.oideq(proowner, pg_catalog.to_regrole('${OWNER}'))
           AND pg_catalog.has_schema_privilege(pronamespace, 'USAGE') AND pg_catalog.has_function_privilege(oid, 'EXECUTE')
         ORDER BY 1 DESC LIMIT 1)::text`

const ROLES = `-- Nobody can log in as these roles. The first owns the function, and members of the second may call it.
  IF to_regrole('${OWNER}') IS NULL THEN CREATE ROLE ${OWNER} NOLOGIN; END IF;
  IF to_regrole('${CALLER}') IS NULL THEN CREATE ROLE ${CALLER} NOLOGIN; END IF;
  IF NOT pg_has_role('${OWNER}', 'pg_monitor', 'USAGE') THEN GRANT pg_monitor TO ${OWNER}; END IF;
  IF has_function_privilege('pg_read_file(text)', 'EXECUTE WITH GRANT OPTION') THEN
    GRANT EXECUTE ON FUNCTION pg_read_file(text) TO ${OWNER};
  ELSIF NOT has_function_privilege('${OWNER}', 'pg_read_file(text)', 'EXECUTE') THEN
    RAISE NOTICE 'Only a superuser can let Tidemark read the timeline history. Everything else works, but after a failover Tidemark may report intact writes as possibly lost.';
  END IF;
  -- An administrator who is no superuser must be a member of the owner, until the end of this statement.
  joins := NOT pg_has_role('${OWNER}', 'USAGE');
  IF joins THEN EXECUTE format('GRANT ${OWNER} TO %I', current_user); END IF;`

const SCHEMA = `-- The name tidemark may be taken by a role, or by a schema of the application.
  IF to_regrole('tidemark') IS NOT NULL OR to_regnamespace('${OWNER}') IS NOT NULL OR EXISTS (
    SELECT FROM pg_namespace n WHERE nspname = 'tidemark' AND NOT (has_schema_privilege(n.oid, 'USAGE WITH GRANT OPTION')
      AND EXISTS (SELECT FROM pg_proc WHERE pronamespace = n.oid AND proname = 'server' AND proowner = to_regrole('${OWNER}')))
  ) THEN
    home := '${OWNER}';
    IF EXISTS (SELECT FROM pg_proc WHERE pronamespace = to_regnamespace('tidemark') AND proowner = to_regrole('${OWNER}')) THEN
      RAISE NOTICE 'The function moves to the schema ${OWNER}. When all processes have restarted with this release, run: DROP FUNCTION tidemark.server; DROP SCHEMA tidemark';
    END IF;
  END IF;
  IF to_regnamespace(home) IS NULL THEN EXECUTE format('CREATE SCHEMA %I AUTHORIZATION ${OWNER}', home); END IF;`

const FUNCTION = `-- REPLACE keeps the privileges of earlier callers.
  EXECUTE format($create$
CREATE OR REPLACE FUNCTION %I.server(
  with_history boolean,
  OUT received_timeline integer,        -- of a replica: the timeline that it follows
  OUT checkpointer_started timestamptz, -- tells a restart after a crash
  OUT newest_timeline text,             -- the newest timeline that it has a file of
  OUT history text                      -- of a primary: where its timeline left each older one
) LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
  timeline text;
BEGIN
  received_timeline := (SELECT received_tli FROM pg_stat_wal_receiver WHERE status <> 'connecting');
  checkpointer_started := (SELECT backend_start FROM pg_stat_activity WHERE backend_type = 'checkpointer');
  IF with_history THEN
    newest_timeline := (SELECT max(left(name, 8)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{8}');
    IF NOT pg_is_in_recovery() AND has_function_privilege('pg_read_file(text)', 'EXECUTE') THEN
      timeline := left(pg_walfile_name(pg_current_wal_lsn()), 8);
      IF timeline <> '00000001' THEN
        history := pg_read_file('pg_wal/' || timeline || '.history');
      END IF;
    END IF;
  END IF;
END $body$$create$, home);
  EXECUTE format('ALTER FUNCTION %I.server(boolean) OWNER TO ${OWNER}', home);
  EXECUTE format('REVOKE ALL ON FUNCTION %I.server(boolean) FROM PUBLIC', home);`

const RIGHTS = `EXECUTE format(allow, home, '${CALLER}');
  FOREACH caller IN ARRAY callers LOOP
    IF caller <> 'public' AND NOT EXISTS (
      SELECT FROM pg_auth_members WHERE roleid = to_regrole('${CALLER}') AND member = to_regrole(quote_ident(caller))
    ) THEN
      EXECUTE format('GRANT ${CALLER} TO %I', caller);
    END IF;
    -- A role with NOINHERIT needs privileges of its own.
    IF (CASE WHEN caller = 'public' THEN false ELSE pg_has_role(caller, '${CALLER}', 'USAGE') END) THEN
      EXECUTE format('REVOKE EXECUTE ON FUNCTION %1$I.server(boolean) FROM %2$I; REVOKE USAGE ON SCHEMA %1$I FROM %2$I', home, caller);
    ELSE
      EXECUTE format(allow, home, caller);
    END IF;
  END LOOP;`

const MARK = `-- One row, by which a process tells the others that it cannot reach the token store.
  IF ${LACKS_MARK_TABLE} THEN
    IF to_regnamespace('${MARK_SCHEMA}') IS NULL THEN CREATE SCHEMA ${MARK_SCHEMA} AUTHORIZATION ${OWNER}; END IF;
    ${CREATE_MARK_TABLE}
    ALTER TABLE ${MARK_TABLE} OWNER TO ${OWNER};
  END IF;
  BEGIN
    ${PUBLISH_MARK_TABLE}
    GRANT INSERT, UPDATE ON ${MARK_TABLE} TO ${CALLER};
    FOREACH caller IN ARRAY callers LOOP
      IF NOT has_table_privilege(caller, '${MARK_TABLE}', 'UPDATE') THEN
        EXECUTE format('GRANT INSERT, UPDATE ON ${MARK_TABLE} TO %I', caller);
      END IF;
    END LOOP;
  EXCEPTION WHEN insufficient_privilege THEN
    RAISE WARNING 'The table ${MARK_TABLE} belongs to another role. If you use a token store, run this as a member of that role.';
  END;`

/**
 * Returns the SQL that makes the function which tells a server's position and timelines, and lets `roles` call it. The
 * SQL can be run again without harm. It is one statement, so in every client it stops at the first error, and then has
 * changed nothing.
 */
export function grantsFor(roles: readonly string[]): string {
  return `-- Run this on the primary, in every database that the application connects to. Replicas get it by replication.
-- It takes a superuser, or an administrator who may create roles and schemas, and grant pg_monitor.
-- Schema tools such as drizzle-kit and MikroORM need a filter first. For that, and to undo this, see docs/operation/objects.md.
DO $grants$
DECLARE
  callers pg_catalog.text[] := ARRAY[${roles.map(literal).join(', ')}];
  caller pg_catalog.text;
  home pg_catalog.text := 'tidemark';
  allow pg_catalog.text := 'GRANT USAGE ON SCHEMA %1$I TO %2$I; GRANT EXECUTE ON FUNCTION %1$I.server(boolean) TO %2$I';
  joins boolean;
  search_path pg_catalog.text := pg_catalog.current_setting('search_path');
BEGIN
  SET LOCAL search_path = pg_catalog, pg_temp;

  ${[ROLES, SCHEMA, FUNCTION, RIGHTS, MARK].join('\n\n  ')}

  IF joins THEN EXECUTE format('REVOKE ${OWNER} FROM %I', current_user); END IF;
  PERFORM set_config('search_path', search_path, true);
END $grants$;`
}

/** Quotes an SQL text. It can stand between dollar quotes, and has no character that a terminal would act on. */
export function literal(text: string): string {
  const escaped = text.replace(/['\\$\p{C}\p{Zl}\p{Zp}]/gu, each => `\\U${each.codePointAt(0)!.toString(16).padStart(8, '0')}`)
  return escaped === text ? `'${text}'` : `E'${escaped}'`
}

/** Quotes an SQL identifier. */
export function quoted(identifier: string): string {
  return `"${identifier.replaceAll('"', '""')}"`
}
