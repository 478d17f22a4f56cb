import { execFile } from 'node:child_process'
import { chown, mkdir } from 'node:fs/promises'
import { promisify } from 'node:util'
import { ClusterStartError } from './errors.ts'
import { type ServerHome, serverEnvironment } from './test-server.ts'

const MAX_OUTPUT_BYTES = 1_000_000

/** Creates the data directory of a new primary, and runs the database's program that fills it. */
export async function createFirstDirectory(
  dataDirectory: string,
  [program, ...args]: readonly [string, ...string[]],
  { directory, user }: ServerHome,
  signal: AbortSignal,
): Promise<void> {
  await mkdir(dataDirectory, { mode: 0o700 })
  if (user) await chown(dataDirectory, user.uid, user.gid)
  const options = { ...user, cwd: directory, env: serverEnvironment(), maxBuffer: MAX_OUTPUT_BYTES }
  try {
    await promisify(execFile)(program, args, { ...options, signal, killSignal: 'SIGKILL' })
  } catch (error) {
    signal.throwIfAborted()
    const output = (error as { stderr?: string }).stderr || (error as Error).message
    const problem = user
      ? `could not be initialized by user ${user.uid}, who must be able to enter ${directory}`
      : 'could not be initialized'
    throw new ClusterStartError('primary', problem, output, { cause: error })
  }
}
