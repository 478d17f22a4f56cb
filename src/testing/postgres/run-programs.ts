/** Tries whether PostgreSQL programs run. */
import { execFile } from 'node:child_process'
import { access } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { ServerUser } from '../copy-tree.ts'

/** The oldest major version of PostgreSQL that a test cluster can run. Older versions of `initdb` lack the built-in locale. */
export const OLDEST_VERSION = 17

/**
 * Returns why a test cluster cannot use the PostgreSQL programs in `folder`, or `undefined` if it can. Checks that
 * they start as `user`, that their version is new enough, and that `initdb` finds `postgres` and the files in
 * PostgreSQL's folder `share`.
 */
export async function whyUnusable(folder: string, user: ServerUser | undefined): Promise<string | undefined> {
  const problem = await whyNotStarting(folder, user)
  if (problem !== undefined) return problem

  try {
    const version = (await run(folder, 'postgres', ['--version'], user)).stdout.trim()
    const major = Number(/\) (\d+)/.exec(version)?.[1])
    if (!(major >= OLDEST_VERSION)) return `"${version}" is older than version ${OLDEST_VERSION}`
    // Prints paths, and creates nothing.
    const settings = await run(folder, 'initdb', ['--show', '-D', folder], user)
    await access(/^POSTGRES_BKI=(.*)$/m.exec(settings.stderr)?.[1] ?? '')
    return undefined
  } catch (error) {
    return (error as Error).message.trim()
  }
}

/** Runs `initdb` and `postgres` with `--version`, which loads all their libraries. Returns the error, if there is one. */
export async function whyNotStarting(folder: string, user: ServerUser | undefined): Promise<string | undefined> {
  try {
    await Promise.all(['initdb', 'postgres'].map(program => run(folder, program, ['--version'], user)))
    return undefined
  } catch (error) {
    return (error as Error).message.trim()
  }
}

function run(folder: string, program: string, args: readonly string[], user: ServerUser | undefined) {
  // `cwd`: the other user may not be allowed to enter the current directory.
  return promisify(execFile)(join(folder, program), args, { ...user, cwd: '/' })
}
