/**
 * Reads a timeline's history from a server: the older timelines that it came from, and where it left each of them.
 *
 * A promotion begins a new timeline at a *switch point*. That is the end of the last record that the new primary had
 * replayed (PostgreSQL manual, "Timelines" in "Continuous Archiving and Point-in-Time Recovery"). The new history
 * includes the older timeline's records that end at or before the switch point. Our positions are ends of records. So
 * a position is included if and only if it is not beyond the switch point.
 *
 * A wrong "included" would make a reader miss a write. So any odd answer counts as no answer.
 */
import type pg from 'pg'
import type { Clock } from '../../../../core/time/clock.ts'
import type { Driver } from '../../driver/driver.ts'
import { onOwnConnection } from '../../driver/own/own-connection.ts'
import { FUNCTION_SCHEMA, type FunctionSchema, serverFunction } from '../../server/grants/grants.ts'
import { parseLsn } from '../../server/wal/lsn.ts'
import { type Ancestor, ancestorFromWalDirectory } from '../../server/wal/wal-directory.ts'

/** How a timeline's history was read. All but `wal-directory` give the complete history, with exact switch points. */
export type HistorySource = 'replication-protocol' | 'history-file' | 'wal-directory'

export interface TimelineHistory {
  readonly timeline: number
  /**
   * The older timelines that this one came from, the oldest first. The list is complete: the history includes nothing
   * of any other timeline.
   *
   * Only from the source `wal-directory` it is not complete. Then it has the parent alone, with a lower bound, and
   * nothing is known of other timelines.
   */
  readonly ancestors: readonly Ancestor[]
  readonly source: HistorySource
}

const SECOND_LOGIN_MARGIN_MS = 1_000
const MAX_TIMELINE = 0xffff_ffff
const LINE = /^(\d{1,10})\t([0-9A-Fa-f]{1,8}\/[0-9A-Fa-f]{1,8})(?:\t.*)?$/

/**
 * Reads the history of `timeline` from a server that is on that timeline. Tries three ways, in this order:
 *
 * 1. `history-file`: the function that `tidemark grants` makes, or `pg_read_file`. For roles that may call one of
 *    them, on a primary. It comes first because it needs only one login, which may use up most of the time.
 * 2. `replication-protocol`: the command `TIMELINE_HISTORY`. For superusers and roles with REPLICATION, if the server
 *    lets them connect for replication.
 * 3. `wal-directory`: a lower bound for the parent, from a primary. For members of `pg_monitor`. Often no bound can
 *    be proven (`wal-directory.ts` says when). While the server removes old segments there is none, so ask again
 *    later.
 *
 * Resolves to `undefined` when none of them gives an answer, or when the server is on another timeline. Never
 * rejects. Settles within `timeoutMs` milliseconds, with all its connections closed. Timeline 1 has no ancestors, so
 * no server is asked.
 */
export async function readTimelineHistory(
  driver: Driver,
  clientConfig: pg.PoolConfig,
  timeline: number,
  timeoutMs: number,
  clock: Clock,
): Promise<TimelineHistory | undefined> {
  if (!isTimeline(timeline)) return undefined
  if (timeline === 1) return { timeline, ancestors: [], source: 'replication-protocol' }

  const startedAt = clock.now()
  const deadline = startedAt + timeoutMs
  const bySql = await tryQuery(driver, clientConfig, deadline, clock, client => readBySql(client, timeline))
  if (bySql?.source === 'history-file') return bySql

  // Some poolers never answer a replication connection. The first login has shown how long one takes.
  const now = clock.now()
  const giveUpAt = Math.min(deadline, now + 2 * (now - startedAt) + SECOND_LOGIN_MARGIN_MS)
  const replication: pg.ClientConfig & { replication: string } = { ...clientConfig, replication: 'database' }
  const ancestors = await tryQuery(driver, replication, giveUpAt, clock, client => readByProtocol(client, timeline))
  return ancestors === undefined ? bySql : { timeline, ancestors, source: 'replication-protocol' }
}

async function readBySql(client: pg.Client, timeline: number): Promise<TimelineHistory | undefined> {
  const ancestors = await readHistoryFile(client, timeline).catch(() => undefined)
  if (ancestors !== undefined) return { timeline, ancestors, source: 'history-file' }

  const parent = await ancestorFromWalDirectory(sql => rowsOf(client, sql), timeline)
  return parent && { timeline, ancestors: [parent], source: 'wal-directory' }
}

/**
 * Reads the content of a history file. Returns all ancestors, oldest first, with exact switch points. Throws
 * `SyntaxError` for anything that PostgreSQL would not write, since a history that is half understood could claim too
 * much.
 *
 * No ancestor may reach further than a later one, so switch points are lowered where needed. An example:
 *
 * 1. Timeline 2 leaves timeline 1 at 500.
 * 2. A point-in-time recovery along timeline 2 ends at 400 and begins timeline 3.
 * 3. The file of timeline 3 says "1 until 500, 2 until 400". But timeline 3 has only the first 400 of timeline 1.
 */
export function parseTimelineHistory(text: string): readonly Ancestor[] {
  const ancestors: Ancestor[] = []
  for (const line of text.split('\n')) {
    if (/^\s*(#|$)/.test(line)) continue
    const match = LINE.exec(line)
    if (match === null) throw new SyntaxError(`invalid line in a timeline history file: ${JSON.stringify(line)}`)
    const timeline = Number(match[1])
    const includedUpTo = parseLsn(match[2]!)
    if (!isTimeline(timeline) || timeline <= (ancestors.at(-1)?.timeline ?? 0) || includedUpTo === 0n) {
      throw new SyntaxError(`this line of a timeline history cannot follow the one before: ${JSON.stringify(line)}`)
    }
    ancestors.push({ timeline, includedUpTo, exact: true })
  }

  let limit: bigint | undefined
  const capped = ancestors.reverse().map(ancestor => {
    if (limit === undefined || ancestor.includedUpTo < limit) limit = ancestor.includedUpTo
    return { ...ancestor, includedUpTo: limit }
  })

  return capped.reverse()
}

/**
 * Reads the history by the command `TIMELINE_HISTORY`, from a server that is on that timeline. Another server may
 * have got its file through the archive, and the file may belong to another branch (PostgreSQL manual, "Streaming
 * Replication Protocol").
 */
async function readByProtocol(client: pg.Client, timeline: number): Promise<readonly Ancestor[] | undefined> {
  const [system] = await rowsOf(client, 'IDENTIFY_SYSTEM')
  if (textOf(system?.timeline) !== String(timeline)) return undefined
  const [file] = await rowsOf(client, `TIMELINE_HISTORY ${timeline}`)
  if (textOf(file?.filename) !== historyFileName(timeline)) return undefined
  return ancestorsOf(timeline, textOf(file?.content))
}

/** Reads the history file by SQL. From a primary only: a standby has no function that tells which timeline it replays. */
async function readHistoryFile(client: pg.Client, timeline: number): Promise<readonly Ancestor[] | undefined> {
  const schema = (await rowsOf(client, `SELECT ${FUNCTION_SCHEMA} AS schema`))[0]?.schema as FunctionSchema | null
  const file = schema
    ? `(SELECT history FROM ${serverFunction(schema, true)})`
    : `pg_read_file('pg_wal/${historyFileName(timeline)}')`
  const [row] = await rowsOf(
    client,
    `SELECT CASE WHEN NOT pg_is_in_recovery() AND left(pg_walfile_name(pg_current_wal_lsn()), 8) = '${timelineHex(timeline)}'
                 THEN ${file} END AS content`,
  )
  return ancestorsOf(timeline, textOf(row?.content))
}

function ancestorsOf(timeline: number, content: string | undefined): readonly Ancestor[] | undefined {
  if (content === undefined) return undefined
  const ancestors = parseTimelineHistory(content)
  const parent = ancestors.at(-1)
  // Every timeline but the first has a parent, and it has a lower number.
  return parent !== undefined && parent.timeline < timeline ? ancestors : undefined
}

/** Leaves all values as the server sent them, whatever type parsers the application has set. */
const RAW = { getTypeParser: () => (value: unknown) => value } as unknown as pg.CustomTypesConfig

/**
 * Runs a statement and returns its rows. Sends no parameters. So the driver uses the simple query protocol, the only
 * one that replication connections support.
 */
async function rowsOf(client: pg.Client, text: string): Promise<Record<string, unknown>[]> {
  return (await client.query<Record<string, unknown>>({ text, types: RAW })).rows
}

/**
 * Converts a value from the server into text. The server sends the history file's bytes as they are. Older versions
 * call them `bytea`, newer ones `text`. So the driver may give a string or a Buffer, and a proxy in between may give
 * hexadecimal.
 */
function textOf(value: unknown): string | undefined {
  if (typeof value === 'number') return String(value)
  if (value instanceof Uint8Array) return Buffer.from(value).toString('utf8')
  if (typeof value !== 'string') return undefined
  return /^\\x([0-9a-f]{2})*$/i.test(value) ? Buffer.from(value.slice(2), 'hex').toString('utf8') : value
}

/** Asks on a new connection. Resolves to `undefined` when that fails, and at the deadline. */
async function tryQuery<T>(
  driver: Driver,
  config: pg.ClientConfig,
  deadline: number,
  clock: Clock,
  internalQuery: (client: pg.Client) => Promise<T | undefined>,
): Promise<T | undefined> {
  const leftMs = deadline - clock.now()
  return leftMs > 0 ? onOwnConnection(driver, config, leftMs, clock, internalQuery).catch(() => undefined) : undefined
}

function isTimeline(value: number): boolean {
  return Number.isInteger(value) && value >= 1 && value <= MAX_TIMELINE
}

/** Writes a timeline as eight hexadecimal digits, as in the names of segments and history files. */
function timelineHex(timeline: number): string {
  return timeline.toString(16).toUpperCase().padStart(8, '0')
}

function historyFileName(timeline: number): string {
  return `${timelineHex(timeline)}.history`
}
