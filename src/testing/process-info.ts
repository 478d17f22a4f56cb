/**
 * Information about processes. On Linux it comes from /proc, since slim container images lack `ps`. On other systems it comes
 * from `ps`.
 */
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync, readlinkSync } from 'node:fs'

const onLinux = process.platform === 'linux'

/** Identifies a process. A later process with the same pid has another identity. */
export interface ProcessIdentity {
  readonly pid: number
  /** The start time in the system's format. Empty if unknown. */
  readonly startedAt: string
  /** The machine's boot id. Empty if unknown. */
  readonly boot: string
  /** The process's pid namespace, which differs between containers. Empty on systems without namespaces. */
  readonly namespace: string
}

/** The identity of the calling process. */
export function ownIdentity(): ProcessIdentity {
  return {
    pid: process.pid,
    startedAt: startTime(process.pid),
    boot: attempt(() => readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()),
    namespace: attempt(() => readlinkSync('/proc/self/ns/pid')),
  }
}

/** Whether the process with this identity has certainly ended. False if that is not known, as in another container. */
export function hasEnded(identity: ProcessIdentity): boolean {
  const own = ownIdentity()
  if (identity.boot !== own.boot) return true
  if (identity.namespace !== own.namespace) return false
  return !exists(identity.pid) || startTime(identity.pid) !== identity.startedAt
}

/** Whether a process with this pid exists. An ended process exists until its parent has reaped it. */
export function exists(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    // EPERM: the process exists, but belongs to another user.
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

/** Sends a signal. Returns false if the process does not exist. */
export function sendSignal(pid: number, signal: NodeJS.Signals): boolean {
  try {
    return process.kill(pid, signal)
  } catch {
    return false
  }
}

/** Whether a process is halted: SIGSTOP has taken effect in all its threads, or the process has ended. */
export function isHalted(pid: number): boolean {
  const threads = () => attempt(() => readdirSync(`/proc/${pid}/task`).join()).split(',')
  const states = onLinux ? threads().map(id => statFields(Number(id))[0]) : [ps('-o', 'state=', '-p', String(pid))]
  return states.every(state => /^[TZ]|^$/.test(state ?? ''))
}

/** The command line, with spaces between the arguments. Empty if the process does not exist or has ended. */
export function commandLine(pid: number): string {
  return onLinux
    ? attempt(() => readFileSync(`/proc/${pid}/cmdline`, 'utf8').replaceAll('\0', ' '))
    : ps('-ww', '-o', 'command=', '-p', String(pid))
}

/** The pids of all processes that this one can see. */
export function allProcesses(): number[] {
  const names = onLinux ? readdirSync('/proc') : ps('-A', '-o', 'pid=').split('\n')
  return names.map(Number).filter(pid => pid > 0)
}

/** The pids of the direct children of a process. */
export function childrenOf(parent: number): number[] {
  if (onLinux) return allProcesses().filter(pid => Number(statFields(pid)[1]) === parent)
  const table = ps('-A', '-o', 'pid=,ppid=').split('\n')
  return table.map(line => line.trim().split(/\s+/).map(Number)).flatMap(([pid, ppid]) => (pid && ppid === parent ? [pid] : []))
}

function startTime(pid: number): string {
  return onLinux ? (statFields(pid)[19] ?? '') : ps('-o', 'lstart=', '-p', String(pid))
}

/**
 * The fields of /proc/pid/stat from the third on. The second field is the program's name, which may contain spaces and
 * parentheses.
 */
function statFields(pid: number): string[] {
  const stat = attempt(() => readFileSync(`/proc/${pid}/stat`, 'utf8'))
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')
}

function ps(...args: string[]): string {
  return spawnSync('ps', args, { encoding: 'utf8' }).stdout?.trim() ?? ''
}

function attempt(read: () => string): string {
  try {
    return read()
  } catch {
    return ''
  }
}
