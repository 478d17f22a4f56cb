import type pg from 'pg'
import type { ShownEntry } from '../../../core/engine/entry-board.ts'
import { describeError } from '../../../core/support/describe-error.ts'
import type { ConnectionFailure } from '../../sql/admin/connection-problem.ts'
import type { PostgresNodeSpec } from '../config.ts'
import { isBalancingPgpool } from '../connections/identify/pgpool.ts'
import type { Driver } from '../driver/driver.ts'
import { entriesIn, SHOWN_ENTRIES } from '../server/entries.ts'
import { FUNCTION_SCHEMA, type FunctionSchema, OWNER, serverFunction } from '../server/grants/grants.ts'
import { failureKindOf } from './failure-kind.ts'
import { queryRegion, type RegionFacts } from './region-facts.ts'

/** A server's answers about itself: version, role, rights and settings. */
export interface ServerFacts {
  readonly version: string
  readonly versionNumber: number
  readonly recovering: boolean
  readonly system: string
  readonly user: string
  /** Whether the user may read the WAL receiver's position. */
  readonly maySeeReceiver: boolean
  /** Whether the database user has the right to find out where the log's earlier timelines ended. */
  readonly mayReadHistory: boolean
  /** Whether the SQL of `tidemark grants` has been run for this user. */
  readonly hasGrants?: boolean
  /** The WAL receiver's state. `undefined`: no receiver runs, or the user may not see it. */
  readonly receiver: string | undefined
  readonly replayPaused: boolean
  /** The LSN that a standby has applied. */
  readonly replayed?: string | undefined
  /** The values of PostgreSQL's settings, by name. Times are in milliseconds, as in `pg_settings`. */
  readonly settings: Readonly<Record<string, string>>
  /** Facts about the replication with other regions. `undefined`: the server's database has no table `tidemark_regions`. */
  readonly region: RegionFacts | undefined
  /** As `serverOf` gives it. */
  readonly incarnation?: string
  /** The entries of commit wait that busy processes show on this server. */
  readonly entries?: readonly ShownEntry[]
  /** Whether the address passes for the primary, but sends reads to standbys. */
  readonly isBalancingPgpool?: boolean
}

/** Why the server gave no facts. */
export interface InspectionFailure extends ConnectionFailure {
  /** The standby refuses all queries, because of `hot_standby = off`. */
  readonly hotStandbyOff: boolean
}

export type Inspection =
  { readonly facts: ServerFacts } | { readonly failure: InspectionFailure } | { readonly oldVersion: string }

/** The server is too old to be inspected. The message is its major version. */
class TooOldError extends Error {}

const TIMEOUT_MS = 5_000
/**
 * The oldest version that this command can ask: PostgreSQL 10. Older servers lack functions and columns that the query uses.
 */
const MIN_VERSION = 100_000

/**
 * SQL for the state of the WAL receiver, which gets the log from the primary. It is for users who may call the function that
 * `tidemark grants` creates. That function tells only whether there is a receiver, so every receiver counts as streaming.
 */
const receiver = (schema: FunctionSchema) =>
  `(select 'streaming' from ${serverFunction(schema)} where received_timeline is not null)`

/**
 * The query for {@link ServerFacts}. `schema`: where the user may call the function that `tidemark grants` creates.
 * Otherwise the query must not name the function, because it may not exist.
 */
const factsQuery = (schema: FunctionSchema | null) => `
select current_setting('server_version') as version,
  pg_is_in_recovery() as recovering,
  (select system_identifier::text from pg_control_system()) as system,
  extract(epoch from pg_postmaster_start_time())::text as started,
  current_user as "user",
  ${schema !== null} or pg_has_role(current_user, 'pg_read_all_stats', 'USAGE') as may_see,
  (select rolreplication or rolsuper from pg_roles where rolname = current_user)
    or has_function_privilege(${schema ? `'${OWNER}'` : 'current_user'}, 'pg_read_file(text)', 'EXECUTE') as may_read,
  case when pg_is_in_recovery() then ${schema ? receiver(schema) : '(select status from pg_stat_wal_receiver)'} end as receiver,
  case when pg_is_in_recovery() then pg_is_wal_replay_paused() else false end as paused,
  case when pg_is_in_recovery() then pg_last_wal_replay_lsn()::text end as replayed,
  ${SHOWN_ENTRIES} as shown,
  (select json_object_agg(name, setting) from pg_settings where name in ('synchronous_commit', 'fsync', 'full_page_writes',
    'hot_standby', 'hot_standby_feedback', 'max_standby_streaming_delay', 'recovery_min_apply_delay', 'restore_command',
    'recovery_target_timeline', 'default_transaction_read_only')) as settings`

interface FactsRow {
  readonly version: string
  readonly recovering: boolean
  readonly system: string
  readonly user: string
  readonly started: string
  readonly may_see: boolean
  readonly may_read: boolean
  readonly receiver: string | null
  readonly paused: boolean
  readonly replayed: string | null
  readonly shown: string | null
  readonly settings: Readonly<Record<string, string>>
}

/** Asks a server for its {@link ServerFacts}, on a new connection, as the user in the server's URL. Never rejects. */
export async function inspect(spec: PostgresNodeSpec, driver: Driver): Promise<Inspection> {
  try {
    return { facts: await onConnection(spec, driver, queryFacts) }
  } catch (error) {
    if (error instanceof TooOldError) return { oldVersion: error.message }
    return { failure: { kind: failureKindOf(error), message: describeError(error), hotStandbyOff: isHotStandbyOff(error) } }
  }
}

/** Runs `action` on a new connection, as the user in the server's URL. `timeoutMs`: for connecting, and for each query. */
export async function onConnection<R>(
  spec: Pick<PostgresNodeSpec, 'clientConfig'>,
  driver: Driver,
  action: (client: pg.Client) => Promise<R>,
  { command = 'status', timeoutMs = TIMEOUT_MS } = {},
): Promise<R> {
  const client = new driver.Client({
    ...spec.clientConfig,
    application_name: `tidemark ${command}`,
    connectionTimeoutMillis: timeoutMs,
    query_timeout: timeoutMs,
  })
  client.on('error', () => {}) // A broken connection also fails the query.

  try {
    await client.connect()
    return await action(client)
  } finally {
    client.end().catch(() => {})
  }
}

async function queryFacts(client: pg.Client): Promise<ServerFacts> {
  const { rows: versions } = await client.query<{ number: number }>(`select current_setting('server_version_num')::int as number`)
  const versionNumber = versions[0]!.number
  if (versionNumber < MIN_VERSION) throw new TooOldError(String(Math.floor(versionNumber / 10_000)))

  const { rows: rights } = await client.query<{ schema: FunctionSchema | null }>(`select ${FUNCTION_SCHEMA} as schema`)
  const row = (await client.query<FactsRow>(factsQuery(rights[0]!.schema))).rows[0]!
  return {
    version: row.version.split(' ', 1)[0]!,
    versionNumber,
    recovering: row.recovering,
    system: row.system,
    user: row.user,
    maySeeReceiver: row.may_see,
    mayReadHistory: row.may_read,
    hasGrants: rights[0]!.schema !== null,
    receiver: row.receiver ?? undefined,
    replayPaused: row.paused,
    replayed: row.replayed ?? undefined,
    settings: row.settings,
    incarnation: `${row.system}/${row.started}`,
    entries: entriesIn(row.shown),
    region: await queryRegion(client, versionNumber, row.recovering),
    isBalancingPgpool: !row.recovering && (await isBalancingPgpool(client).catch(() => false)),
  }
}

function isHotStandbyOff(error: unknown): boolean {
  const { code, detail } = error as { readonly code?: unknown; readonly detail?: unknown }
  return code === '57P03' && /hot standby mode is disabled/i.test(String(detail))
}
