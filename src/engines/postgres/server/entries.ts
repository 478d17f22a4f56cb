/** An entry of commit wait is the `application_name` of one connection. Every role may see those. */

import type { ShownEntry } from '../../../core/engine/entry-board.ts'
import { ENTRY_PREFIX, EXPIRY_MS } from '../../../modes/commit-wait/entry.ts'

/** PostgreSQL has this setting since version 14. */
const TIMEOUT = "pg_catalog.current_setting('idle_session_timeout', true)"

/** Shows the name $1, and lets the server end the session of a frozen process. */
export const SHOW_ENTRY = `SELECT pg_catalog.set_config('application_name', $1::pg_catalog.text, false),
  CASE WHEN ${TIMEOUT} IS NOT NULL
  THEN pg_catalog.set_config('idle_session_timeout', '${EXPIRY_MS}', false) END`

/**
 * An SQL expression for the other connections' entries, each text once. On PostgreSQL 13 entries have no timeout.
 * There they expire by `state_change`, which only their own role and `pg_read_all_stats` see.
 */
export const SHOWN_ENTRIES = `(SELECT pg_catalog.string_agg(line, pg_catalog.chr(10)) FROM (
  SELECT DISTINCT ON (application_name) pg_catalog.concat(pid, ' ', client_addr, ' ', application_name) AS line
  FROM pg_catalog.pg_stat_get_activity(NULL)
  WHERE pg_catalog.starts_with(application_name, '${ENTRY_PREFIX}') AND pid OPERATOR(pg_catalog.<>) pg_catalog.pg_backend_pid()
  AND (${TIMEOUT} IS NOT NULL
    OR coalesce(state_change OPERATOR(pg_catalog.>) (pg_catalog.now() OPERATOR(pg_catalog.-) interval '12 s'), true))
  ) AS entries)`

export function entriesIn(shown: string | null | undefined): ShownEntry[] {
  return [...(shown ?? '').matchAll(/^(\d+) (\S*) (.*)$/gm)].map(([, pid, address, text]) => ({
    text: text!,
    by: `backend ${pid}${address ? ` from ${address}` : ''}`,
  }))
}

/** Leaves out the checkpointer's start, which only some roles see. */
export function serverOf(incarnation: string): string {
  return incarnation.split('/', 2).join('/')
}
