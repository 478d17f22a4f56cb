/**
 * The directory with all files of a test cluster. `Cluster.close` removes it, or else the end of this process does.
 * After a SIGKILL, the next process of the same user that starts a cluster removes it.
 */
import { chmodSync, existsSync, lstatSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { allProcesses, childrenOf, commandLine, hasEnded, ownIdentity, type ProcessIdentity, sendSignal } from './process-info.ts'
import { until } from './until.ts'

const PREFIX = 'tidemark-cluster-'
const OWNER_FILE = 'owner.json'
/** How long a server may take to shut down before it gets SIGKILL. */
const SHUTDOWN_MS = 5_000
/**
 * How old a cluster's directory without a complete owner file must be before we remove it, in milliseconds. The owner file
 * tells which process created the directory. That process may still be writing the file in a younger directory.
 */
const UNFINISHED_MS = 3_600_000
const POLL_MS = 5
const MYSQL_DATA = ' --datadir='
const REMOVAL = { recursive: true, force: true, maxRetries: 5, retryDelay: 50 } as const

export interface Workspace {
  readonly directory: string
  /** Stops every server with data in the directory, and removes the directory. Idempotent. */
  remove(): Promise<void>
}

/** The directories of this process's test clusters. The handlers for `exit` and signals remove them. */
const open = new Set<string>()
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/** Creates the directory of a new test cluster. First removes those that dead processes of the same user left behind. */
export async function createWorkspace(): Promise<Workspace> {
  await removeLeftovers()
  const directory = mkdtempSync(join(tmpdir(), PREFIX))
  if (open.size === 0) installHandlers()
  open.add(directory)
  // The servers of root run as another user, who must be able to enter this directory, but not to list it.
  if (process.geteuid?.() === 0) chmodSync(directory, 0o711)
  writeFileSync(join(directory, OWNER_FILE), JSON.stringify(ownIdentity()))
  return {
    directory,
    async remove() {
      await removeDirectory(directory)
      if (open.delete(directory) && open.size === 0) removeHandlers()
    },
  }
}

/** The pids of all servers and `initdb` processes with data below the directory. */
function serversBelow(directory: string): number[] {
  return allProcesses().filter(pid => isServerBelow(directory, pid))
}

/**
 * Whether the process is a database's program with data below the directory. False for an ended process, even if its parent
 * has not reaped it yet, since it has no command line.
 */
function isServerBelow(directory: string, pid: number): boolean {
  const line = commandLine(pid)
  return [' -D ', MYSQL_DATA].some(option => line.includes(`${option}${join(directory, '/')}`))
}

/** Tells servers to shut down immediately. Wakes frozen processes, which would otherwise ignore it. */
function quit(pids: readonly number[]): void {
  for (const pid of pids) {
    // MySQL takes SIGQUIT for a clean shutdown, which is slow. It has no children and no shared memory to leave behind.
    sendSignal(pid, commandLine(pid).includes(MYSQL_DATA) ? 'SIGKILL' : 'SIGQUIT')
    for (const stopped of [pid, ...childrenOf(pid)]) sendSignal(stopped, 'SIGCONT')
  }
}

async function removeDirectory(directory: string): Promise<void> {
  const servers = serversBelow(directory)
  quit(servers)
  const running = () => servers.filter(pid => isServerBelow(directory, pid))
  await until(() => running().length === 0, { timeoutMs: SHUTDOWN_MS, describe: () => 'the servers had ended' }).catch(() => {
    for (const pid of running()) sendSignal(pid, 'SIGKILL')
  })
  for (const entry of removalOrder(directory)) await rm(entry, REMOVAL)
}

/**
 * Lists the contents of a cluster's directory in the order in which to remove them. The owner file comes last. So if the
 * removal is interrupted, the next start still recognizes the rest as a leftover.
 */
function removalOrder(directory: string): string[] {
  const entries = existsSync(directory) ? readdirSync(directory) : []
  return [...entries.filter(name => name !== OWNER_FILE).map(name => join(directory, name)), directory]
}

/** Does the same as `removeDirectory`, but without promises. A process that is ending cannot wait for promises. */
function removeDirectorySync(directory: string): void {
  const servers = serversBelow(directory)
  quit(servers)
  const deadline = performance.now() + SHUTDOWN_MS
  const pause = new Int32Array(new SharedArrayBuffer(4))
  for (const pid of servers) {
    while (isServerBelow(directory, pid) && performance.now() < deadline) Atomics.wait(pause, 0, 0, POLL_MS)
    if (isServerBelow(directory, pid)) sendSignal(pid, 'SIGKILL')
  }
  for (const entry of removalOrder(directory)) rmSync(entry, REMOVAL)
}

async function removeLeftovers(): Promise<void> {
  for (const name of readdirSync(tmpdir())) {
    if (!name.startsWith(PREFIX)) continue
    const directory = join(tmpdir(), name)
    // A leftover that cannot be removed must not prevent the start.
    if (isLeftover(directory)) await removeDirectory(directory).catch(() => undefined)
  }
}

function isLeftover(directory: string): boolean {
  try {
    const { uid, mtimeMs } = lstatSync(directory)
    if (uid !== (process.geteuid?.() ?? uid)) return false
    const owner = readOwner(directory)
    return owner ? hasEnded(owner) : Date.now() - mtimeMs > UNFINISHED_MS
  } catch {
    return false // Another process has just removed it.
  }
}

function readOwner(directory: string): ProcessIdentity | undefined {
  try {
    return JSON.parse(readFileSync(join(directory, OWNER_FILE), 'utf8')) as ProcessIdentity
  } catch {
    return undefined
  }
}

function removeAllSync(): void {
  for (const directory of open) {
    try {
      removeDirectorySync(directory)
    } catch {
      // The process is ending, and the other workspaces still have to go. The next start tries again.
    }
  }
  open.clear()
}

function onSignal(signal: NodeJS.Signals): void {
  // If the program has its own handler, it decides when to end, and the `exit` handler cleans up. Otherwise our handler cleans up
  // and sends the signal again, which then ends the process as usual.
  const others = process.listenerCount(signal) > 1
  process.off(signal, onSignal)
  if (others) return
  removeAllSync()
  process.kill(process.pid, signal)
}

function installHandlers(): void {
  process.on('exit', removeAllSync)
  for (const signal of SIGNALS) process.on(signal, onSignal)
}

function removeHandlers(): void {
  process.off('exit', removeAllSync)
  for (const signal of SIGNALS) process.off(signal, onSignal)
}
