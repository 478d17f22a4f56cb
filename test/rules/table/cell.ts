/** One path in one mode. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Application } from './applications.ts'
import { DRIVERS, type Row } from './drivers.ts'
import { MODES, type ModeName } from './modes.ts'
import { type Caller, PATHS, type PathName } from './paths.ts'
import type { Servers } from './servers.ts'
import type { RequestOptions, Site } from './site.ts'

const WARM_UP_MS = 60_000

/** An application that runs. The cells of its paths share it. */
export interface Running extends Application {
  /** The lines that it has logged. */
  readonly log: readonly string[]
  readonly site: Site | undefined
}

/** A browser, or a client of the proxy. */
export class User {
  readonly cookies = new Map<string, string>()
  token = 'none'
}

export interface CellRequestOptions extends RequestOptions {
  /** Default: the cell's own user. Pass `new User()` for a visitor. */
  readonly user?: User
}

export class Cell {
  readonly path: PathName
  readonly mode: ModeName
  readonly application: Running
  readonly #servers: Servers
  readonly #user = new User()

  constructor(path: PathName, mode: ModeName, application: Running, servers: Servers) {
    this.path = path
    this.mode = mode
    this.application = application
    this.#servers = servers
  }

  get name(): string {
    return `${this.path} × ${this.mode}`
  }

  /** A read for {@link nodeOf}. */
  get where(): string {
    return `SELECT port FROM ${this.#servers.here}`
  }

  /** Runs `work` as one request of a user. */
  request<T>(work: (caller: Caller) => Promise<T>, options: CellRequestOptions = {}): Promise<T> {
    const { application, mode } = this
    const { user = this.#user } = options

    const handle = async () => {
      const caller: Caller = await PATHS[this.path].open({ application, mode, user, driver: DRIVERS[this.#servers.engine] })
      try {
        return await work(caller)
      } finally {
        await caller.end?.()
      }
    }
    const { site } = application
    return site !== undefined && MODES[mode].hasMiddleware ? site.request(user.cookies, handle, options) : handle()
  }

  /** One GET with one read. */
  read(sql: string, options?: CellRequestOptions): Promise<Row[]> {
    return this.request(caller => caller.read(sql), options)
  }

  /** One POST with one write. */
  write(sql: string, options?: CellRequestOptions): Promise<unknown> {
    return this.request(caller => caller.write(sql), { method: 'POST', ...options })
  }

  /** The node that has answered a read whose first row has the `port` of `here`. */
  nodeOf(rows: readonly Row[]): string | undefined {
    return this.#servers.nodeAt(rows[0]?.port)
  }

  /**
   * Repeats a read of `here` until a replica serves it. A new process reads from the primary until it has loaded the
   * catalog, compared the servers' settings and, with commit wait, found a replica in sync.
   */
  async untilOnReplica(sql = this.where, options?: CellRequestOptions): Promise<void> {
    const deadline = performance.now() + WARM_UP_MS
    while (this.nodeOf(await this.read(sql, options)) === this.#servers.cluster.primary) {
      if (performance.now() > deadline) throw new Error(`no replica has served: ${sql}`)
      await sleep(400)
    }
  }
}
