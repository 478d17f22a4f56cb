import { execFile } from 'node:child_process'
import { realpath } from 'node:fs/promises'
import { delimiter, isAbsolute, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { ConfigurationError } from '../../core/support/errors.ts'
import type { ServerUser } from '../copy-tree.ts'
import { FLAVORS, type MysqlFlavor } from './flavors.ts'

/** Debian installs servers here. Only root has this folder on the search path. */
const SYSTEM_FOLDER = '/usr/sbin'

/**
 * Returns the server's program: the one in the folder that the flavor's environment variable names, or else the first
 * installed one that `user` (default: the user of this process) can run. Throws `ConfigurationError` if there is none.
 */
export async function locateProgram(flavor: MysqlFlavor, user: ServerUser | undefined): Promise<string> {
  const { title, program, variable } = FLAVORS[flavor]
  const chosen = process.env[variable]
  const folders = chosen ? [resolve(chosen)] : [...(process.env.PATH ?? '').split(delimiter).filter(isAbsolute), SYSTEM_FOLDER]
  const found = await Promise.all(folders.map(folder => realpath(join(folder, program)).catch(() => undefined)))
  const passedOver: string[] = []
  for (const path of new Set(found.filter(each => each !== undefined))) {
    const problem = await whyUnusable(path, flavor, user)
    if (problem === undefined) return path
    passedOver.push(` ${path} cannot be used${user ? ` by user ${user.uid}` : ''}: ${problem}.`)
  }

  throw new ConfigurationError(
    `A ${title} test cluster needs the program ${program}, and there is none ${chosen ? `in ${chosen}` : 'on the search path'}.` +
      `${passedOver.join('')} Install the ${title} server, or set ${variable} to the folder of ${program}.`,
  )
}

async function whyUnusable(path: string, flavor: MysqlFlavor, user: ServerUser | undefined): Promise<string | undefined> {
  try {
    // `cwd`: the other user may not be allowed to enter the current directory.
    const { stdout } = await promisify(execFile)(path, ['--no-defaults', '--version'], { ...user, cwd: '/' })
    // MariaDB also installs itself under the name mysqld.
    return stdout.includes('MariaDB') === (flavor === 'mariadb') ? undefined : `it is not ${FLAVORS[flavor].title}`
  } catch (error) {
    return (error as Error).message.trim()
  }
}
