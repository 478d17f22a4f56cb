/** Creates the data directories of a test cluster: the first by `initdb`, the others as copies. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { copyTree } from '../copy-tree.ts'
import { createFirstDirectory } from '../first-directory.ts'
import { type AdminConnection, writeAs } from '../test-server.ts'
import type { ServerEnvironment } from './postgres-server.ts'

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
  const passwordFile = join(directory, 'password')
  writeAs(user, passwordFile, password)
  const locale = ['--encoding=UTF8', '--locale=C', '--locale-provider=builtin', '--builtin-locale=C.UTF-8']
  const access = ['--username=postgres', '--auth=scram-sha-256', `--pwfile=${passwordFile}`]
  const args = ['-D', dataDirectory, '--no-sync', '--no-instructions', ...locale, ...access, ...limitArguments(environment)]
  try {
    await createFirstDirectory(dataDirectory, [binaries.initdb, ...args], environment, signal)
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
