/** The start of a database that the application uses at once (`Tidemark.open`), and which statements wait for it. */
import type { Scope } from '../../core/execution/execution-context.js'
import type { Clock } from '../../core/support/clock.js'
import { keepAliveFor } from '../../core/support/keep-alive.js'
import { settleWithin } from '../../core/support/settle-within.js'
import type { PostgresNode } from './postgres-node.js'
import { loadParser } from './statement/index.js'

/** The start waits at most this long for the application's first statement. That may be slow, or wait for the start. */
const FIRST_USE_MS = 500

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
    // The application gets its pool first, and may use it at once.
    await Promise.resolve()
    // With one server no statement waits for the start. So the first one goes ahead of the parser, which takes long to compile.
    const [only, other] = this.#nodes()
    const first = other === undefined ? only?.firstUse : undefined
    if (first !== undefined) await settleWithin(this.#clock, FIRST_USE_MS, () => first)
    await loadParser()
    await start()
    this.isPending = false
  }
}
