/** An application with several processes on simulated servers. Everything about it follows from the seed. */

import { SimulatedCluster } from '../../../proof/simulated/cluster.ts'
import type { ProcessClock } from '../../../proof/simulated/process-clock.ts'
import type { Random } from '../../../proof/simulated/random.ts'
import { type SimulatedDatabase, simulatedDatabase } from '../../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../../proof/simulated/simulated-session.ts'
import { Simulation } from '../../../proof/simulated/simulation.ts'
import { primary } from '../../../src/core/routing/primary.ts'
import { tokenExchange } from '../../../src/http/exchange.ts'
import { replica } from '../../../src/modes/strategies/replica.ts'
import { SECRET } from '../fixtures.ts'

export const MINUTE = 60_000
export const DAY = 24 * 60 * MINUTE
export const SOCKET_WRITES_MS = DAY
export const LATE_WRITES_MS = 30_000

const POLL_INTERVAL_MS = 500
const PRIMARY = 'a'
const REPLICAS = ['b', 'c']
/** With the default limit on lag, the primary would take over from a paused replica, and hide a forgotten write. */
const LADDER = [replica({ maxLagMs: 400 * DAY }), primary()]

export interface Request {
  readonly method: 'GET' | 'POST'
  readonly cookie: string
  readonly user: string | undefined
}

export class Site {
  readonly simulation: Simulation
  readonly random: Random
  readonly guarantee: 'read-your-writes' | 'monotonic-reads'
  /** How the application names its users: not at all, by the option `user`, or later by `identify()`. */
  readonly login: 'none' | 'option' | 'identify'
  readonly hasGtids: boolean
  readonly processCount: number
  /** Whether a process may find no primary. */
  isDown = false
  readonly #cluster: SimulatedCluster
  readonly #processes: SimulatedDatabase[] = []
  /** The first one is the browser's. */
  readonly #clocks: ProcessClock[]
  readonly #middlewares = new Map<SimulatedDatabase, Middleware>()
  #skippedMs = 0
  #names = 0

  constructor(seed: number) {
    this.simulation = new Simulation(seed)
    this.random = this.simulation.random('site')
    this.guarantee = this.random.chance(0.2) ? 'monotonic-reads' : 'read-your-writes'
    this.login = this.random.pick(['none', 'option', 'identify'])
    this.hasGtids = this.random.chance(0.25)
    this.processCount = this.random.pick([1, 2, 2, 3, 4])
    this.#cluster = new SimulatedCluster(this.simulation, { numbered: this.hasGtids ? {} : undefined })
    this.#clocks = [this.simulation.clock('browser')]
  }

  /** The true time, in milliseconds since 1970. The processes' clocks are up to two seconds off. */
  get now(): number {
    return this.#clocks[0].wallNow()
  }

  sleep(ms: number): Promise<void> {
    return this.simulation.sleep(ms)
  }

  /**
   * Polls are most of a seed's cost, so a long pause mainly moves the wall clocks. It does so in steps, between which the
   * processes that are not idle can sample the primary.
   */
  async pause(ms: number): Promise<void> {
    const end = this.now + ms
    for (const stepMs of [20_000, 20_000, ms]) {
      await this.sleep(Math.min(POLL_INTERVAL_MS, end - this.now))

      const skippedMs = Math.min(stepMs, end - this.now)
      if (skippedMs <= 0) return
      this.#skippedMs += skippedMs
      for (const clock of this.#clocks) clock.jumpWall(skippedMs)
    }
  }

  uniqueName(): string {
    return `name-${this.#names++}`
  }

  async start(): Promise<void> {
    while (this.#processes.length < this.processCount) this.#processes.push(await this.#startProcess())
  }

  async restartProcess(): Promise<void> {
    const index = this.random.below(this.processCount)
    await this.#processes[index].close()
    this.#processes[index] = await this.#startProcess()
  }

  async close(): Promise<void> {
    await Promise.all(this.#processes.map(db => db.close()))
  }

  #startProcess(): Promise<SimulatedDatabase> {
    const from = this.uniqueName()
    const clock = this.simulation.clock(from, { wallOffsetMs: this.#skippedMs + this.random.between(-2_000, 2_000) })
    this.#clocks.push(clock)

    const polling = { pollIntervalMs: POLL_INTERVAL_MS, idleAfterMs: this.random.pick([500, 3_000]) }
    return simulatedDatabase(this.#cluster, {
      from,
      clock,
      secret: SECRET,
      guarantee: this.guarantee,
      ladder: LADDER,
      ...polling,
    })
  }

  /** Passes a request through the middleware of a random process. */
  open({ method, cookie, user }: Request) {
    const db = this.random.pick(this.#processes)
    const session = (...args: Parameters<SimulatedDatabase['session']>) =>
      Object.assign(db.session(...args), { run: <T>(work: () => T) => work() })

    const headers = new Headers({ cookie, 'user-agent': 'Mozilla/5.0' })
    const exchange = this.#middlewareOf(db, session)(headers, { method, user: this.login === 'option' ? user : undefined })
    if (this.login === 'identify') void exchange.session.identify(user)
    return { ...exchange, isRunning: () => this.#processes.includes(db) }
  }

  #middlewareOf(db: SimulatedDatabase, session: () => RequestSession): Middleware {
    const middleware = this.#middlewares.get(db) ?? tokenExchange({ session })
    this.#middlewares.set(db, middleware)
    return middleware
  }

  /** Moves the primary's position without a write of any browser. */
  async writeInBackground(): Promise<void> {
    await this.#cluster.connect('job', PRIMARY).request({ kind: 'write', values: [['job', this.uniqueName()]] })
  }

  pauseReplicas(): void {
    for (const id of REPLICAS) this.#cluster.pauseReplay(id)
  }

  /** Resolves when the replicas have everything, and all processes have had the time to notice. */
  async catchUp(): Promise<void> {
    for (const id of REPLICAS) this.#cluster.resumeReplay(id)
    await this.sleep(2 * POLL_INTERVAL_MS)
  }

  stopPrimary(): void {
    this.isDown = true
    this.#cluster.stop(PRIMARY)
  }

  /** Resolves when all processes have had the time to notice. */
  async startPrimary(): Promise<void> {
    this.#cluster.restart(PRIMARY)
    await this.sleep(2 * POLL_INTERVAL_MS)
    await Promise.all(this.#processes.map(db => db.core.wake()))
    await this.sleep(2 * POLL_INTERVAL_MS)
    this.isDown = false
  }
}

type RequestSession = SimulatedSession & { run<T>(work: () => T): T }
type Middleware = ReturnType<typeof tokenExchange<RequestSession>>
