/** One server of a test cluster: its process, and signals to it. A subclass says how its database starts and answers. */
import { type ChildProcess, spawn } from 'node:child_process'
import { chownSync, closeSync, fstatSync, openSync, readSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ServerUser } from './copy-tree.ts'
import { ClusterStartError } from './errors.ts'
import type { ReservedPorts } from './network/reserved-ports.ts'
import { childrenOf, isHalted, sendSignal } from './process-info.ts'
import { until } from './until.ts'

const LOG_TAIL_BYTES = 4_000
const PORT_ATTEMPTS = 20

/** Where the servers of a cluster keep their files and get their ports, and who runs them. */
export interface ServerHome {
  readonly directory: string
  readonly ports: ReservedPorts
  readonly user: ServerUser | undefined
}

/** The time-out of an operation, and a signal that aborts it. */
export interface Deadline {
  readonly timeoutMs: number
  readonly signal?: AbortSignal | undefined
}

/** `fast`: a clean shutdown that aborts open transactions. `immediate`: like a crash of the server, but not of the machine. */
export type Shutdown = 'fast' | 'immediate'

export interface AdminConnection {
  query<Row extends object>(sql: string, values?: readonly unknown[]): Promise<Row[]>
}

export abstract class TestServer {
  readonly name: string
  readonly dataDirectory: string
  /** Chosen at the first start. It never changes after that. */
  port = 0
  frozen = false
  readonly #home: ServerHome
  readonly #logFile: string
  /** Where the log of the last start begins, in bytes. */
  #logStart = 0
  #process: ChildProcess | undefined
  /** The last call of `whileHalted`. The next one waits for it. */
  #halted: Promise<void> = Promise.resolve()

  protected abstract readonly signals: Readonly<Record<Shutdown, NodeJS.Signals>>
  /** Writes the files that a start needs, and returns the program and its arguments. */
  protected abstract prepareStart(): readonly [program: string, ...args: string[]]
  /** Whether the process that was started last accepts queries. */
  protected abstract isReady(): boolean

  constructor(name: string, home: ServerHome) {
    this.name = name
    this.dataDirectory = join(home.directory, name)
    this.#home = home
    this.#logFile = join(home.directory, `${name}.log`)
  }

  get running(): boolean {
    const child = this.#process
    return child?.pid !== undefined && child.exitCode === null && child.signalCode === null
  }

  /** Starts the server and waits until it answers queries. Throws `ClusterStartError` if the server ends instead. */
  async start(deadline: Deadline): Promise<void> {
    const portIsFixed = this.port !== 0
    for (let attempt = 1; ; attempt++) {
      if (!portIsFixed) this.port = await this.#home.ports.reserveAny()
      const log = await this.#tryToStart(deadline)
      if (log === undefined) return
      // A program that knows nothing of the reservation may have taken the port.
      const portWasTaken = log.includes('Address already in use')
      if (portIsFixed || !portWasTaken || attempt === PORT_ATTEMPTS) throw new ClusterStartError(this.name, 'did not start', log)
    }
  }

  async shutDown(mode: Shutdown, deadline: Deadline): Promise<void> {
    this.signal(this.signals[mode])
    this.thaw()
    await until(() => !this.running, { ...deadline, describe: () => `"${this.name}" had shut down` })
  }

  /** Freezes all processes of the server (SIGSTOP). The operating system still accepts connections, but gets no answers. */
  async freeze(deadline: Deadline): Promise<void> {
    this.frozen = true
    // Stop the parent first. After that, no new child processes appear.
    this.signal('SIGSTOP')
    await this.#untilHalted(deadline, () => [this.pid!])
    for (const pid of this.#children()) sendSignal(pid, 'SIGSTOP')
    await this.#untilHalted(deadline, () => this.#children())
  }

  thaw(): void {
    if (!this.frozen) return
    for (const pid of this.#children()) sendSignal(pid, 'SIGCONT')
    this.signal('SIGCONT')
    this.frozen = false
  }

  /** Runs `action` while the server's process stands still. Unlike with `freeze`, the cluster's own queries just wait. */
  whileHalted(deadline: Deadline, action: () => Promise<void>): Promise<void> {
    const done = this.#halted.then(async () => {
      this.signal('SIGSTOP')
      try {
        await this.#untilHalted(deadline, () => [this.pid!])
        await action()
      } finally {
        if (!this.frozen) this.signal('SIGCONT')
      }
    })
    this.#halted = done.catch(() => undefined)
    return done
  }

  protected get pid(): number | undefined {
    return this.#process?.pid
  }

  protected signal(signal: NodeJS.Signals): void {
    if (this.running) sendSignal(this.pid!, signal)
  }

  /** The end of what the server has logged since its last start. */
  protected log(maxBytes = LOG_TAIL_BYTES): string {
    const file = openSync(this.#logFile, 'r')
    try {
      const { size } = fstatSync(file)
      const start = Math.max(this.#logStart, size - maxBytes)
      const buffer = Buffer.alloc(Math.max(0, size - start))
      readSync(file, buffer, 0, buffer.length, start)
      return buffer.toString('utf8').trim()
    } finally {
      closeSync(file)
    }
  }

  async #untilHalted(deadline: Deadline, processes: () => number[]): Promise<void> {
    await until(() => processes().every(isHalted), { ...deadline, describe: () => `"${this.name}" was frozen` })
  }

  #children(): number[] {
    return this.running ? childrenOf(this.pid!) : []
  }

  /** Starts the server's process. Returns `undefined` once it accepts queries, or its log if it ends before that. */
  async #tryToStart(deadline: Deadline): Promise<string | undefined> {
    const [program, ...args] = this.prepareStart()
    const log = openSync(this.#logFile, 'a', 0o600)

    this.#logStart = fstatSync(log).size
    const child = spawn(program, args, {
      ...this.#home.user,
      cwd: this.#home.directory,
      env: serverEnvironment(),
      stdio: ['ignore', log, log],
      // Outside the terminal's foreground group, so that Ctrl-C reaches only the program that owns the cluster.
      detached: true,
    })
    closeSync(log)
    // The server must not keep the program alive. When the program ends, it removes the cluster.
    child.unref()
    let spawnError: Error | undefined
    child.once('error', error => {
      spawnError = error
    })

    this.#process = child
    this.frozen = false
    const ended = () => spawnError !== undefined || !this.running
    const describe = () => `"${this.name}" was ready (its log ends with:\n${this.log()}\n)`
    try {
      await until(() => ended() || this.isReady(), { ...deadline, describe })
    } catch (error) {
      this.signal(this.signals.immediate)
      throw error
    }

    return ended() ? (spawnError?.message ?? this.log()) : undefined
  }
}

/**
 * Writes a file that belongs to `user`, in a directory of `user`. Never follows a symbolic link there. Otherwise
 * `user` could make root overwrite any file.
 */
export function writeAs(user: ServerUser | undefined, path: string, text: string): void {
  const next = `${path}.next`
  rmSync(next, { force: true })
  writeFileSync(next, text, { flag: 'wx', mode: 0o600 })
  if (user) chownSync(next, user.uid, user.gid)
  renameSync(next, path)
}

/** The environment variables of the servers' programs: without PGPORT, MYSQL_TCP_PORT and the like, and with English messages. */
export function serverEnvironment(): NodeJS.ProcessEnv {
  const kept = Object.entries(process.env).filter(([name]) => !/^(PG|MYSQL|MARIADB|LC_|LANG)/.test(name))
  return { ...Object.fromEntries(kept), LC_ALL: 'C' }
}
