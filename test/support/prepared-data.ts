/**
 * Most of the time that a cluster takes to start is PostgreSQL's `initdb`. So the tests run it once, and keep its result. Each cluster
 * after that gets a copy, with a system identifier and a password of its own.
 */
import { execFile } from 'node:child_process'
import { createHash, randomInt } from 'node:crypto'
import {
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { copyTree } from '../../src/testing/copy-tree.ts'
import type * as MysqlFiles from '../../src/testing/mysql/mysql-files.ts'
import type * as ClusterFiles from '../../src/testing/postgres/cluster-files.ts'
import type { ServerEnvironment } from '../../src/testing/postgres/postgres-server.ts'
import { serverEnvironment } from '../../src/testing/test-server.ts'

const TEMPORARY = join(import.meta.dirname, '..', '..', '.tmp')

const IDENTIFIER_BYTES = 8
/** Where it stands in a file of the log. */
const IDENTIFIER_IN_LOG = 24

type Initialize = typeof ClusterFiles.initialize

/** Does what `initialize` does, which must be the real one: it runs when there is no result to copy yet. */
export function initializeByCopy({ initialize, limitArguments }: typeof ClusterFiles): Initialize {
  return async (dataDirectory, password, environment, signal) => {
    const { mtimeMs, size } = statSync(environment.binaries.postgres)
    const limits = createHash('sha256').update(limitArguments(environment).join(' ')).digest('hex').slice(0, 8)
    const prepared = join(TEMPORARY, `data-${size}-${Math.round(mtimeMs)}-${limits}`)
    if (existsSync(prepared)) {
      await copyTree(prepared, dataDirectory, { owner: environment.user })
      changeIdentifier(dataDirectory)
      await setPassword(dataDirectory, password, environment, signal)
    } else {
      await initialize(dataDirectory, password, environment, signal)
      await keep(dataDirectory, prepared)
    }
  }
}

/** The same for MySQL and MariaDB. Their new data holds no identity and no password, so a plain copy will do. */
export function initializeMysqlByCopy({ initialize, initialArguments }: typeof MysqlFiles): typeof MysqlFiles.initialize {
  return async (dataDirectory, environment, signal) => {
    const { mtimeMs, size } = statSync(environment.program)
    const prepared = join(TEMPORARY, `data-${size}-${Math.round(mtimeMs)}-${initialArguments(environment).join('')}`)
    if (existsSync(prepared)) return copyTree(prepared, dataDirectory, { owner: environment.user })
    await initialize(dataDirectory, environment, signal)
    await keep(dataDirectory, prepared)
  }
}

async function keep(dataDirectory: string, prepared: string): Promise<void> {
  mkdirSync(TEMPORARY, { recursive: true })
  const own = mkdtempSync(join(TEMPORARY, 'preparing-'))
  await copyTree(dataDirectory, join(own, 'data'))
  try {
    renameSync(join(own, 'data'), prepared)
  } catch {
    // Another test file was quicker.
  }
  rmSync(own, { recursive: true })
}

/**
 * Each cluster needs a system identifier of its own: Tidemark tells clusters apart by it. It stands at the beginning of the control
 * file, which ends with a checksum, and in the header of each file of the log.
 */
function changeIdentifier(dataDirectory: string): void {
  const controlFile = join(dataDirectory, 'global', 'pg_control')
  const control = readFileSync(controlFile)
  const end = checksumOffset(control)
  control.writeUInt32LE(randomInt(2 ** 32), 0)
  control.writeUInt32LE(crc32c(control.subarray(0, end)), end)
  writeFileSync(controlFile, control)
  const log = join(dataDirectory, 'pg_wal')
  for (const name of readdirSync(log).filter(name => /^[0-9A-F]{24}$/.test(name))) {
    const file = openSync(join(log, name), 'r+')
    writeSync(file, control, 0, IDENTIFIER_BYTES, IDENTIFIER_IN_LOG)
    closeSync(file)
  }
}

/** Where the checksum of everything before it stands. Its place depends on the version of PostgreSQL. */
function checksumOffset(control: Buffer): number {
  for (let end = 64; end < 1_024; end += 4) if (control.readUInt32LE(end) === crc32c(control.subarray(0, end))) return end
  throw new Error('the control file has no checksum where one is expected')
}

/** CRC-32C, which is not the CRC-32 of `node:zlib`. */
function crc32c(bytes: Uint8Array): number {
  let crc = 0xffff_ffff
  for (const byte of bytes) {
    crc ^= byte
    for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f6_3b78 : 0)
  }
  return ~crc >>> 0
}

async function setPassword(
  dataDirectory: string,
  password: string,
  { binaries, user, directory }: ServerEnvironment,
  signal: AbortSignal,
): Promise<void> {
  const settings = ['scram_iterations=1', 'shared_buffers=1MB', 'dynamic_shared_memory_type=mmap'].flatMap(each => ['-c', each])
  const args = ['--single', '-F', '-D', dataDirectory, ...settings, 'postgres']
  const run = promisify(execFile)(binaries.postgres, args, { ...user, cwd: directory, env: serverEnvironment(), signal })
  run.child.stdin!.end(`ALTER ROLE postgres PASSWORD '${password.replaceAll("'", "''")}'\n`)
  await run.catch((error: unknown) => {
    signal.throwIfAborted()
    throw error
  })
}
