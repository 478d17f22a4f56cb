/**
 * Makes a PostgreSQL replica lag. It changes two things: the setting `recovery_min_apply_delay`, by ALTER SYSTEM and a reload;
 * and replay, which it pauses and resumes.
 */
import type pg from 'pg'
import { onConnection } from '../../engines/postgres/admin/inspect.ts'
import { loadDriver } from '../../engines/postgres/driver/driver.ts'
import { confirmDelay, pauseReplay, resumeReplay } from '../../testing/postgres/replay-control.ts'
import { despiteConflicts } from '../despite-conflicts.ts'
import { VerifyError } from '../errors.ts'
import type { ReplicaControl, VerifiedNode } from './tool-engine.ts'

const TIMEOUT_MS = 15_000

interface StateRow {
  readonly user: string
  readonly recovering: boolean
  readonly paused: boolean | null
  readonly may_pause: boolean
  readonly may_set: boolean
  /** Whether the user may see where a setting comes from. Without this right, the value before the run could not be restored. */
  readonly may_see: boolean
  readonly setting: string
  readonly unit: string
  readonly auto: boolean
}

/** SQL: may the user set `recovery_min_apply_delay`? Before PostgreSQL 15, only a superuser could run ALTER SYSTEM. */
const MAY_SET = `case when current_setting('server_version_num')::int >= 150000
  then has_parameter_privilege('recovery_min_apply_delay', 'alter system') else usesuper end`
const FUNCTIONS = ['pg_wal_replay_pause()', 'pg_wal_replay_resume()', 'pg_reload_conf()']
const STATE = `select current_user::text as user, pg_is_in_recovery() as recovering,
  case when pg_is_in_recovery() then pg_get_wal_replay_pause_state() <> 'not paused' end as paused,
  ${FUNCTIONS.map(each => `has_function_privilege('${each}', 'execute')`).join(' and ')} as may_pause,
  SET as may_set, pg_has_role('pg_read_all_settings', 'usage') as may_see, setting, coalesce(unit, '') as unit, coalesce(sourcefile, '') like '%postgresql.auto.conf' as auto
  from pg_settings, pg_user where name = 'recovery_min_apply_delay' and usename = current_user`

export async function postgresReplicaControl({ name, url }: VerifiedNode): Promise<ReplicaControl | undefined> {
  const row = await connected(url, async client => (await client.query<StateRow>(STATE.replace('SET', MAY_SET))).rows[0]!)
  if (!row.recovering) return undefined

  checkRights(row, name)
  // The value before the run, if ALTER SYSTEM had set it.
  const before = row.auto ? `'${row.setting}${row.unit}'` : undefined
  return {
    wasPaused: row.paused === true,
    changes: `replay was paused and resumed, and recovery_min_apply_delay set (before: ${before ?? 'not by ALTER SYSTEM'})`,
    byHand: `SELECT pg_wal_replay_resume(); ${alterSystem(before)}; SELECT pg_reload_conf();`,
    delay: ms => connected(url, client => setDelay(client, name, `'${ms}ms'`, ms)),
    pause: () => connected(url, client => pauseReplay(adminOf(client), name, TIMEOUT_MS)),
    resume: () => connected(url, client => resumeReplay(adminOf(client))),
    restore: () =>
      connected(url, async client => {
        // Replay comes first, so that it runs even if the rest fails. A replica that was promoted has no replay.
        const { rows } = await client.query<{ standby: boolean }>('select pg_is_in_recovery() as standby')
        if (rows[0]!.standby) await resumeReplay(adminOf(client))
        await client.query(alterSystem(before))
        await client.query('select pg_reload_conf()')
      }),
  }
}

function alterSystem(value: string | undefined): string {
  return value === undefined
    ? 'ALTER SYSTEM RESET recovery_min_apply_delay'
    : `ALTER SYSTEM SET recovery_min_apply_delay = ${value}`
}

async function setDelay(client: pg.Client, node: string, value: string, ms: number): Promise<void> {
  await client.query(alterSystem(value))
  await client.query('select pg_reload_conf()')
  await confirmDelay(adminOf(client), node, ms, TIMEOUT_MS)
}

function checkRights(row: StateRow, name: string): void {
  if (!row.may_pause || !row.may_set || !row.may_see) {
    const user = `"${row.user}"`
    throw new VerifyError(
      `--inject: the user ${row.user} lacks permission to pause or delay replay on ${name}. Run on the primary, as a superuser: ` +
        `GRANT EXECUTE ON FUNCTION ${FUNCTIONS.join(', ')} TO ${user}; ` +
        `GRANT pg_read_all_settings TO ${user}; ` +
        `GRANT ALTER SYSTEM ON PARAMETER recovery_min_apply_delay TO ${user}; (before PostgreSQL 15 only a superuser may do this). ` +
        'Or leave out --inject: then the run relies on the lag that your replicas have.',
    )
  }
}

function adminOf(client: pg.Client) {
  return {
    query: async <Row extends object>(sql: string, values: readonly unknown[] = []) =>
      (await client.query(sql, [...values])).rows as Row[],
  }
}

/** Runs `action` on a connection of its own. Repeats it if a standby cancels it, so `action` must be safe to repeat. */
async function connected<R>(url: string, action: (client: pg.Client) => Promise<R>): Promise<R> {
  const driver = await loadDriver()
  const server = { clientConfig: { connectionString: url } }
  return despiteConflicts(() => onConnection(server, driver, action, { command: 'verify', timeoutMs: TIMEOUT_MS }))
}
