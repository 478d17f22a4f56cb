/** The start of a database that the application uses at once (`Tidemark.open`), and which statements wait for it. */
import type { Scope } from '../../core/execution/execution-context.js'
import type { Clock } from '../../core/support/clock.js'
import { keepAliveFor } from '../../core/support/keep-alive.js'
import { settleWithin } from '../../core/support/settle-within.js'
import type { PostgresNode } from './postgres-node.js'
import { loadParser } from './statement/index.js'

/** The start waits at most this long for the application's first connection. Its set-up may wait for the start. */
const FIRST_CONNECTION_MS = 500

export class Opening {
  /** Whether the start is under way, or has failed. */
  isPending = false
  readonly #clock: Clock
  readonly #nodes: () => readonly PostgresNode[]
  #started: Promise<void> = Promise.resolve()
  #goAhead = false

  constructor(clock: Clock, nodes: () => readonly PostgresNode[]) {
    this.#clock = clock
    this.#nodes = nodes
  }

  /** Settles with the start. The start keeps the process alive only if somebody waits for it in this way. */
  get ready(): Promise<void> {
    return this.isPending ? keepAliveFor(this.#clock, this.#started) : this.#started
  }

  /** Runs `start`. With `goAhead`, a declared primary takes statements meanwhile. If it rejects, all statements fail. */
  begin(start: () => Promise<void>, goAhead: boolean): void {
    this.isPending = true
    this.#goAhead = goAhead && this.#nodes().some(({ spec }) => spec.declaredPrimary)
    this.#started = this.#run(start)
    this.#started.catch(() => {
      this.#goAhead = false
    })
  }

  /** What a statement must wait for while the start is pending. `undefined`: nothing. */
  readyFor(scope: Scope): Promise<void> | undefined {
    return this.#goAhead && (scope === 'primary' || this.#nodes().length === 1) ? undefined : this.ready
  }

  async #run(start: () => Promise<void>): Promise<void> {
    await loadParser()
    // With one server no statement waits for the start. So Tidemark's own connections let the application's go first.
    const [only, other] = this.#nodes()
    const first = other === undefined ? only?.firstConnection : undefined
    if (first !== undefined) await settleWithin(this.#clock, FIRST_CONNECTION_MS, () => first)
    await start()
    this.isPending = false
  }
}
