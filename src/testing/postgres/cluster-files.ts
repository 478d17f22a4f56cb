/** Creates the data directories of a test cluster: the first by `initdb`, the others as copies. */
import { execFile } from 'node:child_process'
import { chownSync, rmSync, writeFileSync } from 'node:fs'
import { chown, mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { copyTree } from '../copy-tree.js'
import { ClusterStartError } from '../errors.js'
import type { AdminConnection } from './admin-connection.js'
import { type ServerEnvironment, serverEnvironment, writeAs } from './postgres-server.js'

const MAX_OUTPUT_BYTES = 1_000_000
/**
 * `initdb` records these settings in the control file, and a standby does not start with a lower value than its copy of
 * that file has. So `initdb` must know them.
 */
const RECORDED = /^max_(connections|worker_processes|wal_senders|prepared_transactions|locks_per_transaction)$/i

/** The arguments that give `initdb` these settings. */
export function limitArguments({ settings }: ServerEnvironment): string[] {
  return Object.entries(settings).flatMap(([name, value]) => (RECORDED.test(name) ? ['-c', `${name}=${value}`] : []))
}

/** Creates the data directory of a new primary. Does not start the server. */
export async function initialize(dataDirectory: string, password: string, environment: ServerEnvironment, signal: AbortSignal) {
  const { binaries, directory, user } = environment
  await mkdir(dataDirectory, { mode: 0o700 })
  if (user) await chown(dataDirectory, user.uid, user.gid)
  const passwordFile = join(directory, 'password')
  writeFileSync(passwordFile, password, { mode: 0o600 })
  if (user) chownSync(passwordFile, user.uid, user.gid)
  const locale = ['--encoding=UTF8', '--locale=C', '--locale-provider=builtin', '--builtin-locale=C.UTF-8']
  // One iteration instead of 4096 makes logins fast. A password that lives for minutes needs no protection against slow guessing.
  const access = ['--username=postgres', '--auth=scram-sha-256', `--pwfile=${passwordFile}`, '-c', 'scram_iterations=1']
  const args = ['-D', dataDirectory, '--no-sync', '--no-instructions', ...locale, ...access, ...limitArguments(environment)]
  try {
    await promisify(execFile)(binaries.initdb, args, {
      ...user,
      cwd: directory,
      env: serverEnvironment(),
      maxBuffer: MAX_OUTPUT_BYTES,
      signal,
      killSignal: 'SIGKILL',
    })
  } catch (error) {
    signal.throwIfAborted()
    const output = (error as { stderr?: string }).stderr || (error as Error).message
    const problem = user
      ? `could not be initialized by user ${user.uid}, who must be able to enter ${directory}`
      : 'could not be initialized'
    throw new ClusterStartError('primary', problem, output, { cause: error })
  } finally {
    rmSync(passwordFile, { force: true })
  }
}

/** Creates a replica's data directory as a copy of another server's. That server must have been shut down cleanly. */
export async function cloneStopped(from: string, to: string, { user }: ServerEnvironment): Promise<void> {
  await copyTree(from, to, { owner: user })
  writeAs(user, join(to, 'standby.signal'), '')
}

/** Creates a replica's data directory as a copy of the running primary's. `connection` leads to that primary. */
export async function cloneRunning(from: string, to: string, connection: AdminConnection, { user }: ServerEnvironment) {
  await connection.query(`select pg_backup_start('tidemark-testing', fast => true)`)
  await copyTree(from, to, { owner: user, skip: isNotPartOfBackup })
  const [backup] = await connection.query<{ labelfile: string }>(
    'select labelfile from pg_backup_stop(wait_for_archive => false)',
  )
  writeAs(user, join(to, 'backup_label'), backup!.labelfile)
  writeAs(user, join(to, 'standby.signal'), '')
}

/** Whether a copy of a running primary leaves out this file. The replica gets the log (`pg_wal`) by streaming. */
function isNotPartOfBackup(path: string): boolean {
  const emptied = /^(pg_wal|pg_replslot|pg_dynshmem|pg_notify|pg_serial|pg_snapshots|pg_stat_tmp|pg_subtrans)\//
  const files = /^(postmaster\.pid|postmaster\.opts|backup_label|tablespace_map)$/
  const caches = /(^|\/)(pgsql_tmp|pg_internal\.init)/
  return emptied.test(path) || files.test(path) || caches.test(path)
}
