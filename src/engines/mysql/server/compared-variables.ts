/** The global variables by which `rows-view.ts` compares a replica with the primary. */

/** These change results, but a connection cannot take the primary's value, or needs a privilege for that. */
export const MUST_MATCH = [
  'lower_case_table_names',
  'default_collation_for_utf8mb4',
  'character_set_collations',
  'system_versioning_asof',
  'show_gipk_in_create_table_and_information_schema',
]

export const COMPARED_VARIABLES = ['binlog_format', 'replicate_events_marked_for_skip', 'max_allowed_packet', ...MUST_MATCH]
