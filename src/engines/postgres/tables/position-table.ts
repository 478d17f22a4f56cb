/** The SQL of `postgresTokenStore`. `$1` and so on are the parameters of a statement. */
import { quotedTable } from '../../sql/tables/table-name.ts'
import { MISSING } from '../../sql/tables/table-token-store.ts'

export interface PositionTable {
  /** The name of the table, quoted for SQL, with its schema if one was given. */
  readonly name: string
  /**
   * The quoted name of the second table. It lists processes that could not store some positions: see
   * `TokenStore.incomplete`.
   */
  readonly missing: string
  readonly create: string
  /**
   * Stores positions.
   *
   * - $1: the new positions, by user key.
   * - $2: positions to remove, by user key. The users have been told that a failover has lost these writes, or may
   *   have.
   * - $3: milliseconds. The column `touched`, roughly the time of the last write, changes only if it is older than
   *   this.
   */
  readonly raise: string
  /**
   * Reads positions. $1 user keys. Returns the columns user_key, lineage and position as text. Returns no rows while
   * any process reports that it could not store some positions.
   */
  readonly get: string
  /**
   * Removes old positions. Returns the last row that it has looked at, and how many rows it has looked at.
   *
   * - $1: the position that every replica has applied.
   * - $2: how long ago the last write must be, in milliseconds.
   * - $3: how many rows to look at.
   * - $4 (microseconds since 1970) and $5 (user key): the row behind which to begin.
   */
  readonly expire: string
  /** Removes the oldest rows. $1 how many to keep. $2 how many to remove at most. */
  readonly shrink: string
  /** Notes that a process could not store some positions. $1 the name of the process. */
  readonly report: string
  /** Removes the note of `report`, when the process has stored its positions. $1 the name of the process. */
  readonly withdraw: string
  /** Returns the processes that could not store some positions, and have been silent for a minute since. */
  readonly abandoned: string
  /**
   * Forgets all users, and the processes that `abandoned` returns. These are two statements. They have no parameters,
   * so they can be sent together, as one transaction.
   */
  readonly forget: string
}

/**
 * Returns the SQL for the table of positions. Each user has one row with all their positions. The lock on that row
 * makes concurrent changes wait for each other.
 *
 * A user may have positions in several histories, after a failover for example. With one row for each history, one
 * process could remove a user while another stores that user's positions. Then only some rows would be left, and readers
 * would take them for all.
 */
export function positionTable(table: string): PositionTable {
  const name = quotedTable(table)
  const missing = quotedTable(`${table}${MISSING}`)
  return {
    name,
    missing,
    // The UNIQUE constraint serves as the index by time, and is created together with the table. The fill factor
    // leaves room on the page for the next version of a row.
    create:
      `CREATE UNLOGGED TABLE IF NOT EXISTS ${name} (user_key text PRIMARY KEY, positions jsonb NOT NULL, ` +
      'touched timestamptz NOT NULL, UNIQUE (touched, user_key)) WITH (fillfactor = 70);\n' +
      `CREATE UNLOGGED TABLE IF NOT EXISTS ${missing} (reporter text PRIMARY KEY, reported timestamptz NOT NULL)`,
    raise: raiseIn(name),
    get: getFrom(name, missing),
    expire: expireFrom(name),
    shrink: `
      DELETE FROM ${name} WHERE user_key IN (
        SELECT user_key FROM ${name} ORDER BY touched
        LIMIT (SELECT greatest(0, least($2::bigint, count(*) - $1::bigint)) FROM ${name}) FOR UPDATE SKIP LOCKED
      )`,
    report: `INSERT INTO ${missing} VALUES ($1, now()) ON CONFLICT (reporter) DO UPDATE SET reported = now()`,
    withdraw: `DELETE FROM ${missing} WHERE reporter = $1`,
    abandoned: `SELECT reporter FROM ${missing} WHERE ${IS_ABANDONED}`,
    forget: `TRUNCATE ${name}; DELETE FROM ${missing} WHERE ${IS_ABANDONED}`,
  }
}

/**
 * Returns the look-up. It runs for each request of a known user, and to plan it costs as much as to run it.
 *
 * PostgreSQL keeps the generic plan of a prepared statement only if custom plans seem no cheaper. It assumes ten
 * elements for an unknown array. So with `user_key = ANY ($1)` the custom plan for one user always wins, and each
 * look-up is planned anew. The subquery around `$1` hides the length from both plans. And each key is looked up by
 * itself: for ten keys together, the planner would scan a small table.
 *
 * One snapshot covers both tables. A process withdraws its report after it has stored the positions. So a reader
 * that does not see the report sees the positions.
 */
function getFrom(table: string, missing: string): string {
  return `
      SELECT wanted AS user_key, key AS lineage, value AS position
      FROM unnest((SELECT $1::text[])) AS wanted, jsonb_each_text((SELECT positions FROM ${table} WHERE user_key = wanted))
      WHERE NOT EXISTS (SELECT FROM ${missing})`
}

/**
 * Returns the upsert that merges new positions with those in the table. In each history, the greatest position stays.
 *
 * PostgreSQL locks the conflicting row and reads its newest version before it evaluates SET. So concurrent calls merge
 * their positions one after the other. Every process locks the rows in the order of their keys. Otherwise two
 * processes could wait for each other.
 */
function raiseIn(table: string): string {
  return `
      INSERT INTO ${table} AS kept (user_key, positions, touched)
      SELECT key, value, now() FROM jsonb_each($1::jsonb) ORDER BY key COLLATE "C"
      ON CONFLICT (user_key) DO UPDATE SET
        positions = (
          SELECT coalesce(jsonb_object_agg(lineage, position), '{}')
          FROM (
            SELECT lineage, max(position) AS position
            FROM (
              SELECT key AS lineage, value::numeric AS position FROM jsonb_each_text(kept.positions)
              WHERE ${isBeyond('$2::jsonb -> kept.user_key')}
              UNION ALL SELECT key, value::numeric FROM jsonb_each_text(excluded.positions)
            ) AS entries
            GROUP BY lineage
          ) AS joined
        ),
        touched = CASE WHEN kept.touched <= now() - ${interval('$3')} THEN now() ELSE kept.touched END`
}

/**
 * Returns the SQL that removes users whose positions no read needs any more.
 *
 * - Each call looks at one piece of the table, in the order of time, and the next call goes on there. So no call is
 *   long.
 * - The DELETE repeats the conditions, since another process may have raised the positions of the row meanwhile.
 * - Skips rows that another process is changing now. They are in use, and so no process waits for another.
 */
function expireFrom(table: string): string {
  return `
      WITH looked AS (
        SELECT touched, user_key FROM ${table}
        WHERE touched <= now() - ${interval('$2')} AND (touched, user_key) > (${EPOCH} + $4::bigint * interval '1 microsecond', $5)
        ORDER BY touched, user_key LIMIT $3
      ), due AS (
        SELECT user_key FROM ${table} AS old
        WHERE user_key IN (SELECT user_key FROM looked) AND ${isOutOfDate('old')} FOR UPDATE SKIP LOCKED
      ), ended AS (
        DELETE FROM ${table} AS dropped WHERE user_key IN (SELECT user_key FROM due) AND ${isOutOfDate('dropped')}
      )
      SELECT round(extract(epoch FROM touched) * 1000000)::bigint::text AS touched, user_key, count(*) OVER ()::int AS looked
      FROM looked ORDER BY looked.touched DESC, looked.user_key DESC LIMIT 1`
}

/**
 * A process that could not store some positions repeats its report every ten seconds. After a silent minute it counts
 * as ended.
 */
const IS_ABANDONED = "reported < now() - interval '1 minute'"

/** Times are sent as microseconds since 1970. So they do not depend on the session's time zone or date style. */
const EPOCH = "timestamptz '1970-01-01 00:00:00+00'"

/** SQL condition: is an entry of a stored position (key: the history, value: the offset) beyond `position`? */
function isBeyond(position: string): string {
  return `value::numeric > coalesce(((${position}) ->> key)::numeric, -1)`
}

function isOutOfDate(row: string): string {
  const included = `NOT EXISTS (SELECT FROM jsonb_each_text(${row}.positions) WHERE ${isBeyond('$1::jsonb')})`
  return `${row}.touched <= now() - ${interval('$2')} AND ${included}`
}

function interval(milliseconds: string): string {
  return `${milliseconds}::float8 * interval '1 millisecond'`
}
