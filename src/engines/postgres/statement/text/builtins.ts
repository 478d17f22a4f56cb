/**
 * Lists of built-in functions whose volatility label does not tell where they may run. For all other functions the
 * label decides: VOLATILE ones run on the primary, STABLE and IMMUTABLE ones may run on a standby.
 */

/** These show the state of recovery, which only a standby has. */
export const OF_RECOVERY: readonly string[] = [
  'pg_is_in_recovery pg_last_wal_receive_lsn pg_last_wal_replay_lsn pg_last_xact_replay_timestamp',
  'pg_is_wal_replay_paused pg_get_wal_replay_pause_state',
].flatMap(words)

/** What a lag check may call besides {@link OF_RECOVERY}. None of them reads a table, or uses the state of its connection. */
export const OF_LAG_CHECKS: ReadonlySet<string> = new Set(
  [
    // positions, also for the branch of a CASE that is meant for a primary
    'pg_wal_lsn_diff pg_lsn pg_current_wal_lsn pg_current_wal_flush_lsn pg_current_wal_insert_lsn pg_size_pretty',
    // the server
    'version current_database inet_server_addr inet_server_port host pg_postmaster_start_time',
    // times
    'now clock_timestamp statement_timestamp transaction_timestamp age extract date_part date_trunc timezone',
    'make_interval justify_interval to_timestamp',
    // numbers and aggregates
    'abs round trunc floor ceil ceiling count min max sum avg bool_and bool_or',
    // formatting
    'to_char concat concat_ws format lower upper to_json to_jsonb row_to_json json_agg jsonb_agg json_build_object jsonb_build_object',
  ].flatMap(words),
)

/** Built-in functions whose result on a standby is close to the primary's. `dependencies.ts` prefers the primary for them. */
export const APPROXIMATE: ReadonlySet<string> = new Set(
  [
    // sizes: a standby has other free space maps, and no rows of unlogged tables
    'pg_relation_size pg_table_size pg_indexes_size pg_total_relation_size pg_database_size pg_tablespace_size',
    // from the server's own libraries
    'pg_timezone_names pg_timezone_abbrevs pg_timezone_abbrevs_abbrevs pg_timezone_abbrevs_zone pg_collation_actual_version',
  ].flatMap(words),
)

/**
 * Built-in functions that may run on a standby, although they are labelled VOLATILE. Their result differs from call
 * to call, but they write nothing and leave nothing behind.
 */
export const HARMLESS: ReadonlySet<string> = new Set(
  [
    // random values, the clock, waiting
    'random random_normal array_shuffle array_sample gen_random_uuid uuidv4 uuidv7',
    'clock_timestamp timeofday current_query pg_sleep pg_sleep_for pg_sleep_until',
    ...OF_RECOVERY,
    ...APPROXIMATE,
    // shapes of relations: the same on a physical standby
    'pg_partition_tree pg_partition_ancestors',
    // changes a setting for one transaction (`Statement.leavesState` covers its other form)
    'set_config',
  ].flatMap(words),
)

/** Functions that certainly only read. Tidemark knows these without PostgreSQL's catalog. */
export const KNOWN_READS: readonly string[] = words('now version current_database current_schema count pg_sleep')

/**
 * Functions that must run on the primary, although their volatility label allows a standby. A function with such a
 * name counts in every schema, since extensions can be installed in any schema.
 */
const PRIMARY_ONLY: ReadonlySet<string> = new Set(
  [
    // fail during recovery
    'txid_current pg_current_xact_id pg_walfile_name pg_walfile_name_offset pg_replication_origin_oid',
    // read a value of a type that is given as text, which runs the checks of a domain
    'pg_input_is_valid pg_input_error_info',
    // run SQL, or read relations, that the parser cannot see
    'table_to_xml table_to_xmlschema table_to_xml_and_xmlschema schema_to_xml schema_to_xmlschema schema_to_xml_and_xmlschema',
    'database_to_xml database_to_xmlschema database_to_xml_and_xmlschema',
    'crosstab crosstab2 crosstab3 crosstab4 crosstab_hash connectby xpath_table',
  ].flatMap(words),
)

export const isPrimaryOnly = (name: string): boolean => PRIMARY_ONLY.has(name) || name.startsWith('pg_stat_')

/**
 * These functions convert a literal to the type of another argument. If that type is a domain, or contains one, the
 * domain's checks run. The SQL text does not show that.
 */
export const CONVERTING: ReadonlySet<string> = new Set(
  [
    'array_append array_prepend array_cat array_position array_positions array_remove array_replace width_bucket lag lead',
    'json_populate_record json_populate_recordset jsonb_populate_record jsonb_populate_recordset jsonb_populate_record_valid',
  ].flatMap(words),
)

/** These functions leave or use state of the connection, such as a lock. So does `set_config` when it is not local. */
export const STATEFUL: ReadonlySet<string> = new Set(
  [
    'pg_advisory_lock pg_advisory_lock_shared pg_try_advisory_lock pg_try_advisory_lock_shared',
    'pg_advisory_unlock pg_advisory_unlock_shared pg_advisory_unlock_all',
    'setseed set_limit dblink_connect dblink_connect_u dblink_disconnect',
    'pg_replication_origin_session_setup pg_replication_origin_session_reset pg_backup_start pg_backup_stop',
  ].flatMap(words),
)

/**
 * Built-in functions that neither read nor write a table, although they are not IMMUTABLE. `table-scopes.ts` trusts
 * them. Their value depends only on the clock, chance, settings, the connection, or schema objects.
 *
 * Two kinds are left out on purpose. Some functions run the checks of a domain that the SQL text does not name
 * (`json_populate_record`). Others return sizes, transactions or statistics.
 */
export const SCOPE_HARMLESS: ReadonlySet<string> = new Set(
  [
    // random values, the clock, waiting
    'random random_normal array_shuffle array_sample gen_random_uuid uuidv4 uuidv7 now transaction_timestamp statement_timestamp',
    'clock_timestamp timeofday pg_sleep pg_sleep_for pg_sleep_until',
    // the connection and its settings; locks, which only a system view shows
    'current_database current_schema current_schemas current_setting set_config current_user session_user system_user current_query',
    'version pg_client_encoding getdatabaseencoding inet_client_addr inet_client_port inet_server_addr inet_server_port',
    'pg_is_in_recovery pg_postmaster_start_time pg_advisory_xact_lock pg_advisory_xact_lock_shared pg_try_advisory_xact_lock',
    'pg_try_advisory_xact_lock_shared',
    // dates and numbers
    'date date_add date_subtract date_part date_trunc extract generate_series in_range make_timestamptz overlaps time timestamp',
    'timestamptz timetz timezone to_char to_date to_number to_timestamp numeric money',
    // text, arrays, enumerations
    'anytextcat textanycat array_to_string concat concat_ws convert convert_from convert_to format length quote_literal quote_nullable',
    'enum_first enum_last enum_range pg_typeof xml xml_is_well_formed',
    // JSON
    'array_to_json row_to_json to_json to_jsonb json_agg json_agg_strict jsonb_agg jsonb_agg_strict json_build_array json_build_object',
    'jsonb_build_array jsonb_build_object json_object_agg json_object_agg_strict json_object_agg_unique json_object_agg_unique_strict',
    'jsonb_object_agg jsonb_object_agg_strict jsonb_object_agg_unique jsonb_object_agg_unique_strict json_to_record',
    'json_to_recordset jsonb_to_record jsonb_to_recordset jsonb_path_exists_tz jsonb_path_match_tz jsonb_path_query_tz',
    'jsonb_path_query_array_tz jsonb_path_query_first_tz',
    // text search
    'plainto_tsquery phraseto_tsquery websearch_to_tsquery to_tsquery to_tsvector json_to_tsvector jsonb_to_tsvector ts_headline',
    'ts_match_tq ts_match_tt',
  ].flatMap(words),
)

/**
 * Functions that change or read a sequence. With the option `scopes: 'tables'`, a read waits only for writes to the
 * tables that it reads. That also holds after a write that calls these functions. Only reads of a sequence wait for
 * all writes.
 */
export const SCOPE_WRITING: ReadonlySet<string> = new Set(words('nextval currval lastval'))

export function words(line: string): string[] {
  return line.split(' ')
}
