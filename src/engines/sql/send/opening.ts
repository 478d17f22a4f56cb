/**
 * The start of a database that the application uses at once (`Tidemark.open`), and which statements wait for it.
 *
 * The start loads the parser and asks the servers. With one server there is nothing to route, so
 * statements do not wait for the start. It follows the application's first statements, and does not compete with them.
 * The price: until their names have been looked up, most statements count as leaving state, and their connection is reset.
 *
 * Like a plain pool, this one does nothing in the background if it is never used, or if its server never answers.
 */
import type { Cluster } from '../../../core/cluster/cluster.ts'
import type { EngineNode } from '../../../core/engine/engine.ts'
import type { Clock, Timer } from '../../../core/time/clock.ts'
import { keepAliveFor } from '../../../core/time/keep-alive.ts'
import type { Scope } from '../../../modes/scope.ts'

/** With one server, the application's first statements have this much time to themselves. A short program is over by then. */
const FIRST_USE_MS = 250

export class Opening {
  /** Whether the start has not begun, is under way, or has failed. */
  isPending = false
  readonly #clock: Clock
  readonly #cluster: Cluster
  readonly #nodes: () => readonly EngineNode[]
  #started: Promise<void> = Promise.resolve()
  #goAhead = false
  /** Ends the wait for the application's first statements. */
  #stopWaiting = () => {}
  #isClosed = false

  constructor(clock: Clock, cluster: Cluster, nodes: () => readonly EngineNode[]) {
    this.#cluster = cluster
    this.#clock = clock
    this.#nodes = nodes
  }

  /** Settles with the start. The start keeps the process alive only if somebody waits for it in this way. */
  get ready(): Promise<void> {
    this.hurry()
    return this.isPending ? keepAliveFor(this.#clock, this.#started) : this.#started
  }

  /** Runs `start`. With `goAhead`, a declared primary takes statements meanwhile. If it rejects, all statements fail. */
  begin(start: () => Promise<void>, goAhead: boolean): void {
    const nodes = this.#nodes()
    this.isPending = true
    this.#goAhead = goAhead && nodes.some(({ spec }) => spec.declaredPrimary)
    // In both cases the application gets its pool first, and may use it at once.
    const due = this.#goAhead && nodes.length === 1 ? this.#afterFirstUse() : Promise.resolve(true)
    this.#started = due.then(isWanted => (isWanted ? this.#run(start) : undefined))
    this.#started.catch(() => {
      this.#goAhead = false
    })
  }

  /** Begins the start now, if it still waits for the application's first statements. */
  hurry(): void {
    this.#stopWaiting()
  }

  /** Calls off a start that nobody has asked for yet. Resolves when a start that has begun is over. Never rejects. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.ready.catch(() => {})
  }

  /** What a statement must wait for while the start is pending. `undefined`: nothing. */
  readyFor(scope: Scope): Promise<void> | undefined {
    return this.#goAhead && (scope === 'primary' || this.#nodes().length === 1) ? undefined : this.ready
  }

  async #run(start: () => Promise<void>): Promise<void> {
    await start()
    this.isPending = false
  }

  /** Resolves to true a moment after the application's first connection has been checked. To false if it is closed before. */
  #afterFirstUse(): Promise<boolean> {
    return new Promise(resolve => {
      let timer: Timer | undefined
      const stopListening = this.#cluster.onChange(node => {
        if (node.health.reachable) timer ??= this.#clock.setTimer(() => this.hurry(), FIRST_USE_MS)
      })
      this.#stopWaiting = () => {
        timer?.cancel()
        stopListening()
        resolve(!this.#isClosed)
      }
    })
  }
}
