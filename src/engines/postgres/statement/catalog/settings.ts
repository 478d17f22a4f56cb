/** Which of a server's settings can change the answer to a read. A setting that this file does not know counts. */

/** Lists the settings that a session can change. `pg_settings` is slow to scan: ask once, and keep the names. */
export const SETTABLE_NAMES = `select pg_catalog.lower(name) as name from pg_catalog.pg_settings
  where context operator(pg_catalog.=) 'user' or name operator(pg_catalog.=) 'lo_compat_privileges'`

/** These choose a plan, use memory, log, or concern writes and the connection. A replica may well have its own values. */
const TUNING = new RegExp(
  `^(${[
    String.raw`(enable|geqo|jit|debug|trace|log|vacuum|tcp|wal|temp|idle|io|ssl|scram|maintenance|parallel|min_parallel|max_parallel)(_\w+)?`,
    String.raw`\w+_(cost|mem|mem_multiplier|collapse_limit|io_concurrency|buffers|flush_after)`,
    String.raw`(default_)?transaction_(read_only|deferrable)|default_transaction_isolation|default_(table\w+|toast_compression|statistics_target)`,
    'effective_cache_size|plan_cache_mode|constraint_exclusion|cursor_tuple_fraction|recursive_worktable_factor|force_parallel_mode',
    'synchronous_commit|commit_siblings|password_encryption|md5_password_warnings|createrole_self_grant|file_copy_method',
    'gin_pending_list_limit|check_function_bodies|icu_validation_level|stats_fetch_consistency|synchronize_seqscans',
    'application_name|client_connection_check_interval|exit_on_error|local_preload_libraries',
    String.raw`(pg_stat_\w+|pg_(qualstats|wait_sampling|store_plans|show_plans)|auto_explain|pgaudit|pg_hint_plan)\.\w+`,
  ].join('|')})$`,
)

/** Whether the setting can change the rows, the notices or the errors of a read. `name` is in lower case. */
export const shapesAnswers = (name: string): boolean => !TUNING.test(name)
