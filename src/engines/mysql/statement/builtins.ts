/** The words that may stand before a bracket in a statement that any server may run. */

const words = (list: string): ReadonlySet<string> => new Set(list.trim().split(/\s+/))

/**
 * Keywords, types and built-in functions that write nothing and use no state of their connection. Any other name
 * before a bracket may be a stored function, which may do both.
 */
export const HARMLESS = words(`
  against all and any as between binary by case char character columns cube datetime dec decimal distinct distinctrow div
  double else escape except exists float from group having in index int integer intersect interval join key lateral like
  limit match mod nchar not numeric of offset on or over partition regexp rlike rollup row select set some straight_join
  then union using value values varbinary varchar when where window xor bigint smallint tinyint explain

  avg bit_and bit_or bit_xor count cume_dist dense_rank first_value group_concat grouping lag last_value lead max median
  min nth_value ntile percent_rank percentile_cont percentile_disc rank row_number std stddev stddev_pop stddev_samp sum
  var_pop var_samp variance any_value

  cast coalesce convert default greatest if ifnull isnull least nullif charset coercibility collation current_user
  database schema session_user system_user user version sleep

  abs acos asin atan atan2 bit_count ceil ceiling conv cos cot crc32 degrees exp floor ln log log10 log2 pi pow power
  radians rand round sign sin sqrt tan truncate

  ascii bin bit_length char_length character_length concat concat_ws elt export_set extractvalue field find_in_set format
  from_base64 hex insert instr lcase left length locate lower lpad ltrim make_set mid oct octet_length ord position quote
  regexp_instr regexp_like regexp_replace regexp_substr repeat replace reverse right rpad rtrim soundex space strcmp
  substr substring substring_index to_base64 trim ucase unhex updatexml upper weight_string

  adddate addtime convert_tz curdate current_date current_time current_timestamp curtime date date_add date_format
  date_sub datediff day dayname dayofmonth dayofweek dayofyear extract from_days from_unixtime get_format hour last_day
  localtime localtimestamp makedate maketime microsecond minute month monthname now period_add period_diff quarter
  sec_to_time second str_to_date subdate subtime sysdate time time_format time_to_sec timediff timestamp timestampadd
  timestampdiff to_days to_seconds unix_timestamp utc_date utc_time utc_timestamp week weekday weekofyear year yearweek

  aes_decrypt aes_encrypt bin_to_uuid compress inet6_aton inet6_ntoa inet_aton inet_ntoa is_ipv4 is_ipv6 is_uuid md5
  random_bytes sha sha1 sha2 uncompress uncompressed_length uuid uuid_to_bin

  json_array json_array_append json_array_insert json_arrayagg json_compact json_contains json_contains_path json_depth
  json_exists json_extract json_insert json_keys json_length json_merge json_merge_patch json_merge_preserve json_object
  json_objectagg json_overlaps json_pretty json_query json_quote json_remove json_replace json_schema_valid json_search
  json_set json_storage_size json_table json_type json_unquote json_valid json_value

  linestring mbrcontains mbrintersects mbrwithin multilinestring multipoint multipolygon point polygon st_area
  st_asbinary st_asgeojson st_astext st_aswkb st_aswkt st_buffer st_centroid st_contains st_crosses st_difference
  st_disjoint st_distance st_distance_sphere st_envelope st_equals st_geohash st_geometrytype st_geomfromgeojson
  st_geomfromtext st_geomfromwkb st_intersection st_intersects st_isvalid st_latitude st_length st_longitude
  st_makeenvelope st_overlaps st_pointfromtext st_srid st_touches st_transform st_union st_within st_x st_y
`)

/** Functions that only one kind of server has. On the other, such a name means a stored function. */
export const ONLY_ON = {
  mysql: words(`
    any_value bin_to_uuid grouping is_uuid json_schema_valid json_storage_size regexp_like st_geohash st_isvalid st_latitude
    st_longitude st_makeenvelope st_transform uuid_to_bin
  `),
  mariadb: words('json_compact json_exists json_query lastval median percentile_cont percentile_disc'),
}

/** Built-in functions whose result depends on their connection or their server. They leave nothing behind. */
export const READS_STATE = words(`
  connection_id current_role found_rows is_free_lock is_used_lock last_insert_id lastval load_file release_all_locks
  release_lock row_count uuid_short
`)

/** Built-in functions that read the current time. Some are key words, and need no brackets. */
export const READS_CLOCK = words(`
  curdate current_date current_time current_timestamp curtime localtime localtimestamp now sysdate unix_timestamp utc_date
  utc_time utc_timestamp
`)

/** Functions and variables that show what the statement before them has done. */
export const LOOKS_BACK = words(`
  found_rows row_count @@warning_count @@error_count @@session.warning_count @@session.error_count
`)

/** Their tables describe one server: its processes, locks, counters, accounts and plugins. */
export const SERVER_SCHEMAS = words('information_schema innodb_memcache performance_schema mysql sys')

/** What SHOW may list on a replica: the schema, which is replicated. */
export const REPLICATED_LISTS = words('columns databases fields index indexes keys schemas tables')

/** The first words of statements that change the schema or the accounts. */
export const DEFINITIONS = words('alter create drop grant rename revoke truncate')
