/**
 * Two rungs for a read that no node can serve with the session's guarantee: `stale` serves older data, `notReady`
 * ends the read with an error that tells when to retry. Neither is in the default ladder.
 */
import type { Node } from '../../core/node/node.ts'
import { defineRung, type Rung } from '../../core/routing/ladder.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import { isObject } from '../../core/support/describe-value.ts'
import { TidemarkError } from '../../core/support/errors.ts'
import { number } from '../../core/support/kinds.ts'
import { checkOptions } from '../../core/support/options.ts'

const DEFAULT_RETRY_AFTER_MS = 1_000
/** A chain of causes may be circular. */
const MAX_WRAPPERS = 10

export interface StaleOptions {
  /** The maximum replication lag of a replica that may serve the read, in milliseconds. */
  readonly maxLagMs: number
}

/**
 * Serves from the freshest replica, even if that replica lacks the session's own writes. The outcome's
 * guarantee is then `eventual`.
 */
export function stale(options: StaleOptions): Rung {
  checkOptions('stale()', options, { maxLagMs: number({ min: 0 }) }, 'maxLagMs')
  const { maxLagMs } = options
  return defineRung({
    name: 'stale',
    fenced: false,
    step({ cluster, excluded, now }) {
      let best: Node | undefined
      let bestMs = maxLagMs
      for (const node of cluster.nodes) {
        if (!isReadable(node, excluded)) continue
        const staleMs = cluster.stalenessMs(node, now)
        if (staleMs !== undefined && staleMs <= bestMs) {
          best = node
          bestMs = staleMs
        }
      }
      return best
    },
  })
}

/** No rung of the ladder can serve the read now, but a retry may succeed once the replicas catch up. */
export class NotReadyError extends TidemarkError {
  declare readonly code: 'TIDEMARK_NOT_READY'
  /** How long to wait before the next attempt. Milliseconds; the HTTP header `Retry-After` needs seconds. */
  readonly retryAfterMs: number
  constructor(retryAfterMs: number) {
    super('TIDEMARK_NOT_READY', `no replica has caught up with this session's writes yet; retry in ${retryAfterMs} ms`)
    this.retryAfterMs = retryAfterMs
  }

  /**
   * Recognizes this error even if an ORM has wrapped or copied it. Returns `undefined` for any other error. Use it in your own
   * error handlers instead of `instanceof`.
   */
  static find(error: unknown): NotReadyError | undefined {
    let inner = error
    for (let depth = 0; depth < MAX_WRAPPERS && isObject(inner); depth++) {
      if (inner instanceof NotReadyError) return inner

      const { code, message, cause, parent } = inner as Record<string, unknown>
      // Prisma, TypeORM and MikroORM copy the code and the message. Prisma drops everything else.
      if (code === 'TIDEMARK_NOT_READY') return new NotReadyError(retryAfterIn(String(message)))
      // Sequelize calls its cause `parent`.
      inner = cause ?? parent
    }
    return undefined
  }
}

function retryAfterIn(message: string): number {
  return Number(/writes yet; retry in (\d+(\.\d+)?) ms/.exec(message)?.[1] ?? DEFAULT_RETRY_AFTER_MS)
}

export interface NotReadyOptions {
  /** The `retryAfterMs` of the error. Default 1 000. */
  readonly retryAfterMs?: number
}

/**
 * A rung that ends the read with {@link NotReadyError}. Put it last: without it, a read that no rung serves
 * ends with `NotServedError`.
 */
export function notReady(options: NotReadyOptions = {}): Rung {
  checkOptions('notReady()', options, { retryAfterMs: number({ min: 0 }) })
  const { retryAfterMs = DEFAULT_RETRY_AFTER_MS } = options
  return defineRung({ name: 'notReady', fenced: true, step: () => ({ kind: 'refusal', error: new NotReadyError(retryAfterMs) }) })
}
