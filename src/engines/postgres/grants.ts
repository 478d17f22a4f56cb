/**
 * The SQL that gives a role the rights that Tidemark needs: to know a server's position, and which writes a failover
 * has preserved. The role may call one function that answers these questions, and nothing else.
 *
 * PostgreSQL's own grants allow far more. `pg_monitor` shows the running statements of every user. `REPLICATION` lets
 * a role copy the whole cluster.
 *
 * So the function runs with the rights of a role that cannot log in, and applications may only call it. It takes no
 * text, and all names in it are looked up in `pg_catalog`. So a caller cannot make it do anything else.
 */
const OWNER = 'tidemark_server'
const SCHEMA = 'tidemark'
const FUNCTION = `${SCHEMA}.server`

/**
 * SQL that calls Tidemark's function `tidemark.server` and returns its answer as a row. `SERVER_WITH_HISTORY` also
 * returns the columns that Tidemark needs only after a failover.
 */
export const SERVER = `${FUNCTION}(false)`
export const SERVER_WITH_HISTORY = `${FUNCTION}(true)`

/**
 * SQL condition: may the present role call Tidemark's function `tidemark.server`? Ask this before any query that
 * names the function. Otherwise that query fails, since PostgreSQL resolves all names before it runs a query.
 *
 * Only a function of the right owner counts. A function of the same name by another user would run with the rights of
 * the application. There is no join, since every new connection has to plan this.
 */
export const MAY_ASK = `EXISTS (SELECT FROM pg_catalog.pg_proc
         WHERE proname OPERATOR(pg_catalog.=) 'server' AND prosecdef
           AND pg_catalog.oideq(pronamespace, pg_catalog.to_regnamespace('${SCHEMA}'))
           AND pg_catalog.oideq(proowner, pg_catalog.to_regrole('${OWNER}'))
           AND pg_catalog.has_schema_privilege(pronamespace, 'USAGE') AND pg_catalog.has_function_privilege(oid, 'EXECUTE'))`

/**
 * Returns the SQL that makes the function which tells a server's position and timelines, and lets `roles` call it. The
 * SQL can be run again without harm.
 */
export function grantsFor(roles: readonly string[]): string {
  const names = roles.map(quoted).join(', ')
  return `-- Run this as a superuser on the primary, in every database that the application connects to. Replicas get it by replication.
BEGIN;

-- Owns the function. Nobody can log in as this role, and no other role is a member of it.
DO $$ BEGIN
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_roles WHERE rolname = '${OWNER}') THEN
    CREATE ROLE ${OWNER} NOLOGIN;
  END IF;
END $$;
GRANT pg_monitor TO ${OWNER};
GRANT EXECUTE ON FUNCTION pg_catalog.pg_read_file(text) TO ${OWNER};

CREATE SCHEMA IF NOT EXISTS ${SCHEMA};
DROP FUNCTION IF EXISTS ${FUNCTION}(boolean);
CREATE FUNCTION ${FUNCTION}(
  with_history boolean,
  OUT received_timeline integer,        -- of a replica: the history that it follows
  OUT checkpointer_started timestamptz, -- tells a restart after a crash
  OUT newest_timeline text,             -- the newest history that it has a file of
  OUT history text                      -- of a primary: where its history left each older one
) LANGUAGE plpgsql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
DECLARE
  timeline text;
BEGIN
  received_timeline := (SELECT received_tli FROM pg_stat_wal_receiver);
  checkpointer_started := (SELECT backend_start FROM pg_stat_activity WHERE backend_type = 'checkpointer');
  IF with_history THEN
    newest_timeline := (SELECT max(left(name, 8)) FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{8}');
    IF NOT pg_is_in_recovery() THEN
      timeline := left(pg_walfile_name(pg_current_wal_lsn()), 8);
      IF timeline <> '00000001' THEN
        history := pg_read_file('pg_wal/' || timeline || '.history');
      END IF;
    END IF;
  END IF;
END $$;
ALTER FUNCTION ${FUNCTION}(boolean) OWNER TO ${OWNER};
REVOKE ALL ON FUNCTION ${FUNCTION}(boolean) FROM PUBLIC;

GRANT USAGE ON SCHEMA ${SCHEMA} TO ${names};
GRANT EXECUTE ON FUNCTION ${FUNCTION}(boolean) TO ${names};

COMMIT;`
}

/** Quotes an SQL identifier. */
export function quoted(identifier: string): string {
  return `"${identifier.replaceAll('"', '""')}"`
}
