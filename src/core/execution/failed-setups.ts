/**
 * Keeps reads away from a replica on which new connections cannot be set up: the application's hook fails there, or its user is
 * refused. The monitor has a connection of its own and finds that replica healthy, so every read would log in once more.
 *
 * The replica is not marked unreachable, because that would cut the reads on its working connections, and the next poll would
 * undo it. Instead, reads skip it for a pause that doubles with each failure.
 */
import type { Node } from '../node/node.js'
import type { Clock } from '../support/clock.js'
import { describeError } from '../support/describe-error.js'
import type { Engine } from './engine.js'

const FIRST_PAUSE_MS = 250
const MAX_PAUSE_MS = 10_000
/** A failure is logged only if the replica has had none for this long. */
const QUIET_MS = 600_000

export interface FailedSetupsContext {
  readonly engine: Pick<Engine, 'rerouteReasonOf' | 'isLoginRefused'>
  readonly clock: Clock
  warn(message: string): void
}

export class FailedSetups {
  readonly #context: FailedSetupsContext
  readonly #pauses = new Map<Node, { readonly lengthMs: number; readonly until: number }>()
  readonly #failedAt = new WeakMap<Node, number>()

  constructor(context: FailedSetupsContext) {
    this.#context = context
  }

  /** The replicas that reads should skip now. `undefined`, without any allocation, while no setup has failed. */
  paused(): Node[] | undefined {
    if (this.#pauses.size === 0) return undefined

    const now = this.#context.clock.now()
    for (const [node, { until }] of this.#pauses) if (now - until > QUIET_MS) this.#pauses.delete(node)
    return [...this.#pauses].filter(([node, { until }]) => now < until && node.role === 'replica').map(([node]) => node)
  }

  /** Call it when a read has got no connection to `node`. A busy or unreachable server is not a failed setup. */
  noteFailure(node: Node, error: unknown): void {
    const { engine, clock } = this.#context
    const isSetup = engine.rerouteReasonOf(error, false) === undefined || engine.isLoginRefused?.(error)
    if (node.role !== 'replica' || !isSetup) return

    // Connections that were opened together fail together, and count once.
    const now = clock.now()
    const last = this.#pauses.get(node)
    if (last !== undefined && now < last.until) return

    const lengthMs = last === undefined ? FIRST_PAUSE_MS : Math.min(MAX_PAUSE_MS, last.lengthMs * 2)
    this.#pauses.set(node, { lengthMs, until: now + lengthMs })
    this.log(node, error)
  }

  /** Call it when a read has got a connection from the node's pool. */
  noteSuccess(node: Node): void {
    this.#pauses.delete(node)
  }

  /** Only logs. For the proxy, where a failure may concern one user, so each client has its own pause. */
  log(node: Node, error: unknown): void {
    const now = this.#context.clock.now()
    const isNew = now - (this.#failedAt.get(node) ?? Number.NEGATIVE_INFINITY) > QUIET_MS
    this.#failedAt.set(node, now)
    if (!isNew) return

    this.#context.warn(
      `a connection to ${node.id} could not be set up, so other servers take its reads until a retry succeeds. The login and any connection hook must also work on a read-only server. Error: ${describeError(error)}`,
    )
  }
}
