/** The SQL that creates the table of `modes/sessions/store/store-mark.ts`, for `tidemark grants` and for a privileged process. */
import { NO_FLOOR } from '../../../sql/tables/mark-row.ts'

/** A schema of its own, so that all processes find the same table, whatever their role and search path. */
export const MARK_SCHEMA = 'tidemark_store'
export const MARK_TABLE = `${MARK_SCHEMA}.mark`

/** The table is unlogged, so a crash or a failover empties it, and logical replication leaves it out. */
export const CREATE_MARK_TABLE = `CREATE UNLOGGED TABLE ${MARK_TABLE} (id integer PRIMARY KEY, ends timestamptz NOT NULL, writer text NOT NULL, floor_position text);
    INSERT INTO ${MARK_TABLE} VALUES (1, now(), '', '${NO_FLOOR}');`

/** Every role may read the table, because `pg_dump` fails on a table that its user cannot lock. */
export const PUBLISH_MARK_TABLE = `GRANT USAGE ON SCHEMA ${MARK_SCHEMA} TO PUBLIC;
    GRANT SELECT ON ${MARK_TABLE} TO PUBLIC;`

/** An SQL condition. Unlike `to_regclass`, it needs no privilege on the schema. */
export const LACKS_MARK_TABLE = `NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = to_regnamespace('${MARK_SCHEMA}') AND relname = 'mark')`
