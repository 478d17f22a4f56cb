/**
 * The SQL that gives a role the right that reading by table needs: to learn which files each transaction has changed.
 *
 * The extension `pg_walinspect` would show far more: whole rows and pages, of all databases. Its own way to grant that
 * is the role `pg_read_server_files`, which may also read every file of the server. So a function filters the log. It
 * runs with the rights of a role that cannot log in, and returns only numbers of transactions and files.
 */
import { literal } from './grants.ts'

/** The name of the role, and of its schema. */
const OWNER = 'tidemark_log'
const CALLER = 'tidemark_log_caller'
/** A function with another result needs another name, since processes of the previous release still call theirs. */
const FUNCTION = 'changes_since'
export const CHANGES = `${OWNER}.${FUNCTION}`

/** SQL condition: may the present role call the function? A function of the same name by another owner does not count. */
export const MAY_READ_LOG = `EXISTS (SELECT FROM pg_catalog.pg_proc
  WHERE proname OPERATOR(pg_catalog.=) '${FUNCTION}' AND prosecdef
    AND pg_catalog.oideq(pronamespace, pg_catalog.to_regnamespace('${OWNER}'))
    AND pg_catalog.oideq(proowner, pg_catalog.to_regrole('${OWNER}'))
    AND pg_catalog.has_schema_privilege(pronamespace, 'USAGE') AND pg_catalog.has_function_privilege(oid, 'EXECUTE'))`

/** Whether a table may be stored otherwise than as a heap. Its changes need not be in the log in a form that is known here. */
export const HAS_OTHER_STORAGE = `EXISTS (SELECT FROM pg_catalog.pg_am
    WHERE amtype OPERATOR(pg_catalog.=) 't' AND amname OPERATOR(pg_catalog.<>) 'heap')`
/** The server's own clock is used, since a busy event loop would make each call look expensive. */
const ELAPSED_MS = "date_part('epoch', clock_timestamp() - statement_timestamp()) * 1000"

/**
 * The kinds of records that change no row that a query could show. Every kind that is not listed counts as a change.
 * `Generic` is among them, since only indexes use it as long as all tables are heaps (`table-log.ts` checks that).
 */
const WITHOUT_ROWS =
  '{Btree,Sequence,Standby,XLOG,Storage,CLOG,Database,Tablespace,MultiXact,RelMap,Hash,Gin,Gist,SPGist,BRIN,CommitTs,ReplicationOrigin,Generic,LogicalMessage}'
/** With more records than this, it pays to remove repeated lines. */
const FEW_RECORDS = 32

/**
 * The function's body. `%I` is the schema of the extension. It returns the flushed log from `since` on:
 *
 * - `read_to`: where the last whole record ends.
 * - `decoded`: how many records there were.
 * - `has_other_storage`: checked whenever there is a record.
 * - `elapsed_ms`: the time since the caller's statement began.
 * - `records`: the lines for the records that matter, in the order of the log:
 *   - `change XID TABLESPACE/FILE`, or `change XID ?` if the file is not known. A last word `i`: rows were inserted.
 *   - `lock XID FILE`: an ACCESS EXCLUSIVE lock. The file is as above, and is missing for an index or a relation that no read can see.
 *   - `commit XID END FLAGS SUBXID…` and `abort …`. The flag `s`: it has changed a catalog. `p`: it was prepared.
 *
 * In-place updates are left out. They are not transactional, and only keep a catalog's statistics and hints current.
 *
 * The usual call has a few records, and most of its time goes into setting up the plan. So the first statement is a plain scan,
 * whose rows reach the aggregate in the order of the log. Whatever needs a join or a sort is left to the second.
 */
const BODY = `DECLARE
  flushed pg_lsn := least(pg_current_wal_flush_lsn(), since + 2097152);
  -- The folder of this database's files is named after its id.
  here text := split_part(pg_relation_filepath('pg_am'), '/', -2);
  -- As a constant, it would be hashed anew in each call.
  without_rows text[] := '${WITHOUT_ROWS}';
BEGIN
  read_to := since;
  decoded := 0;
  elapsed_ms := '0';
  has_other_storage := false;
  IF flushed <= since THEN RETURN; END IF;
  SELECT coalesce(max(end_lsn), since), count(*), string_agg(CASE
    WHEN resource_manager = 'Transaction' THEN CASE WHEN record_type ^@ 'COMMIT' OR record_type ^@ 'ABORT' THEN concat_ws(' ',
      CASE WHEN record_type ^@ 'COMMIT' THEN 'commit' ELSE 'abort' END,
      CASE WHEN record_type LIKE '%%PREPARED' THEN split_part(description, ':', 1) ELSE xid::text END,
      end_lsn,
      concat('-', CASE WHEN description LIKE '%%inval%%' THEN 's' END, CASE WHEN record_type LIKE '%%PREPARED' THEN 'p' END),
      nullif(split_part(split_part(description, 'subxacts: ', 2), ';', 1), '')) END
    WHEN xid = '0' THEN NULL
    WHEN resource_manager = 'Standby' AND record_type = 'LOCK' AND split_part(description, ' ', 4) = here THEN
      concat_ws(' ', 'lock', xid, split_part(description, ' ', 6))
    WHEN resource_manager = ANY (without_rows) THEN NULL
    WHEN resource_manager NOT IN ('Heap', 'Heap2') THEN concat_ws(' ', 'change', xid, '?')
    WHEN record_type ^@ ANY ('{LOCK,PRUNE,VISIBLE,FREEZE,VACUUM,NEW_CID,INPLACE}') THEN NULL
    WHEN file[2] = here THEN concat('change ', xid, ' ', file[1], '/', file[3],
      CASE WHEN record_type ^@ ANY ('{INSERT,MULTI_INSERT}') THEN ' i' END)
    WHEN file IS NULL OR file[2] = '0' THEN concat_ws(' ', 'change', xid, '?')
  END, E'\\n'), ${HAS_OTHER_STORAGE}
  INTO read_to, decoded, records, has_other_storage
  FROM %I.pg_get_wal_records_info(since, flushed),
    LATERAL (SELECT string_to_array(nullif(split_part(split_part(block_ref, ' rel ', 2), ' ', 1), ''), '/') AS file) f;

  -- Returns each distinct line once, and replaces the id of a locked relation by its file.
  IF decoded > ${FEW_RECORDS} OR records LIKE '%%lock%%' THEN
    SELECT string_agg(CASE WHEN line ^@ 'lock' THEN concat_ws(' ', 'lock', split_part(line, ' ', 2), (
        SELECT CASE WHEN relkind IN ('r', 'm') THEN reltablespace || '/' || relfilenode ELSE '?' END FROM pg_class
        WHERE oid = split_part(line, ' ', 3)::oid AND relpersistence = 'p' AND relkind NOT IN ('i', 'I')))
      ELSE line END, E'\\n' ORDER BY first)
    INTO records
    FROM (SELECT line, min(n) AS first FROM string_to_table(records, E'\\n') WITH ORDINALITY lines(line, n) GROUP BY line) distinct_lines;
  END IF;
  elapsed_ms := ${ELAPSED_MS};
EXCEPTION WHEN OTHERS THEN
  -- Only a part of the next record is on disk.
  IF SQLERRM NOT LIKE 'could not find a valid record%%' THEN RAISE; END IF;
END`

/** Splits the function's `records` into lines, and each line into its words. */
export function linesOf(records: string | null): string[][] {
  return records?.split('\n').map(line => line.split(' ')) ?? []
}

/** Undoes the whole statement. */
const GIVE_UP = `EXCEPTION WHEN OTHERS THEN
  RAISE NOTICE 'Tidemark cannot learn which tables each commit has changed (%). That takes a superuser, PostgreSQL 15 and pg_walinspect. Everything else works, but a lagging replica serves fewer reads, because each read needs the commits to all tables.', SQLERRM;
`

/**
 * Returns the SQL that makes the function, and lets `roles` call it. It is one statement, and can be run again without
 * harm. As in `grants.ts`, callers get their right as members of a second role. With `isOptional`, a server that cannot
 * provide the function gives a notice instead of an error.
 */
export function tableLogGrantsFor(roles: readonly string[], { isOptional = false } = {}): string {
  return `-- Lets a read wait only for commits to its own tables. It takes a superuser, and PostgreSQL 15 or newer.
DO $grants$
DECLARE
  callers pg_catalog.text[] := ARRAY[${roles.map(literal).join(', ')}];
  caller pg_catalog.text;
  home pg_catalog.text;
  allow pg_catalog.text := 'GRANT USAGE ON SCHEMA ${OWNER} TO %1$I; GRANT EXECUTE ON FUNCTION ${CHANGES}(pg_lsn) TO %1$I';
  search_path pg_catalog.text := pg_catalog.current_setting('search_path');
BEGIN
  SET LOCAL search_path = pg_catalog, pg_temp;

  -- Nobody can log in as these roles. The first owns the function, and members of the second may call it.
  IF to_regrole('${OWNER}') IS NULL THEN CREATE ROLE ${OWNER} NOLOGIN; END IF;
  IF to_regrole('${CALLER}') IS NULL THEN CREATE ROLE ${CALLER} NOLOGIN; END IF;
  IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = '${OWNER}' AND nspowner = to_regrole('${OWNER}')) THEN
    CREATE SCHEMA ${OWNER} AUTHORIZATION ${OWNER};
  END IF;
  IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_walinspect') THEN CREATE EXTENSION pg_walinspect SCHEMA ${OWNER}; END IF;
  home := (SELECT nspname FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace WHERE extname = 'pg_walinspect');
  EXECUTE format('GRANT USAGE ON SCHEMA %I TO ${OWNER}', home);
  EXECUTE format('GRANT EXECUTE ON FUNCTION %I.pg_get_wal_records_info(pg_lsn, pg_lsn) TO ${OWNER}', home);
  -- A GRANT by a role that may not give it is only a warning.
  IF NOT has_function_privilege('${OWNER}', format('%I.pg_get_wal_records_info(pg_lsn, pg_lsn)', home), 'EXECUTE') THEN
    RAISE insufficient_privilege USING MESSAGE = 'permission denied for function pg_get_wal_records_info';
  END IF;

  EXECUTE format($create$
CREATE OR REPLACE FUNCTION ${CHANGES}(since pg_lsn, OUT read_to pg_lsn, OUT decoded integer, OUT records text,
  OUT has_other_storage boolean, OUT elapsed_ms text)
LANGUAGE plpgsql STRICT SECURITY DEFINER SET search_path = pg_catalog, pg_temp
SET jit = off SET plan_cache_mode = force_generic_plan AS $body$
${BODY} $body$ $create$, home);
  ALTER FUNCTION ${CHANGES}(pg_lsn) OWNER TO ${OWNER};
  REVOKE ALL ON FUNCTION ${CHANGES}(pg_lsn) FROM PUBLIC;

  EXECUTE format(allow, '${CALLER}');
  FOREACH caller IN ARRAY callers LOOP
    IF caller <> 'public' THEN EXECUTE format('GRANT ${CALLER} TO %I', caller); END IF;
    -- A role with NOINHERIT needs privileges of its own.
    IF NOT has_function_privilege(caller, '${CHANGES}(pg_lsn)', 'EXECUTE') THEN EXECUTE format(allow, caller); END IF;
  END LOOP;
  PERFORM set_config('search_path', search_path, true);
${isOptional ? GIVE_UP : ''}END $grants$;`
}
