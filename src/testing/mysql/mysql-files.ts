/** Creates the data directories of a MySQL or MariaDB test cluster. */
import { rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { copyTree } from '../copy-tree.ts'
import { createFirstDirectory } from '../first-directory.ts'
import type { Deadline } from '../test-server.ts'
import { asArguments, type MysqlEnvironment, type MysqlServer, ownTmpdir } from './mysql-server.ts'

/** MySQL keeps its server UUID in this file. Without the file, it chooses a new one. */
const UUID_FILE = 'auto.cnf'
/** The settings that cannot change once the data exists. */
const FIXED = /^(lower_case_table_names|innodb_page_size)$/
const QUICK = ['--innodb-flush-log-at-trx-commit=0', '--innodb-buffer-pool-size=32M', '--innodb-doublewrite=OFF']

/** The arguments that give the first start these settings. */
export function initialArguments({ settings }: MysqlEnvironment): string[] {
  return asArguments(Object.entries(settings).filter(([name]) => FIXED.test(name)))
}

/** Creates the data of a new server: no log, no identity, and no user who can log in. Does not start the server. */
export async function initialize(dataDirectory: string, environment: MysqlEnvironment, signal: AbortSignal): Promise<void> {
  const { flavor, program } = environment
  const common = ['--no-defaults', `--datadir=${dataDirectory}`, ...QUICK, ...initialArguments(environment)]
  const base = dirname(dirname(program))
  const mysql = ['--initialize-insecure', '--innodb-redo-log-capacity=16M', '--innodb-log-writer-threads=OFF']
  const mariadb = [`--basedir=${base}`, '--skip-test-db', '--skip-name-resolve', '--innodb-log-file-size=16M']
  const install = [...common, ...mariadb, ...asArguments(Object.entries(ownTmpdir(dataDirectory, environment)))]
  const command: [string, ...string[]] =
    flavor === 'mysql' ? [program, ...common, ...mysql] : [join(base, 'bin', 'mariadb-install-db'), ...install]
  await createFirstDirectory(dataDirectory, command, environment, signal)
  await rm(join(dataDirectory, UUID_FILE), { force: true })
}

/**
 * Copies the data of a running server, which stands still meanwhile. The copy is what a crash would have left, so the new
 * server recovers at its start.
 */
export async function cloneRunning(from: MysqlServer, to: string, { user }: MysqlEnvironment, deadline: Deadline): Promise<void> {
  await from.whileHalted(deadline, () => copyTree(from.dataDirectory, to, { owner: user, skip: path => path === UUID_FILE }))
}
