/** Connects Tidemark's engine-independent part, `src/core`, to simulated servers. */
import type { Authority } from '../../src/core/cluster/authority.ts'
import type { Engine } from '../../src/core/engine/engine.ts'
import { LogUnavailable } from '../../src/core/engine/log-part.ts'
import type { RerouteReason } from '../../src/core/events/events.ts'
import { CLOCK, FLAG, having, MAX_TIMER_MS, NAME, number } from '../../src/core/support/kinds.ts'
import { type Kinds, withDefaults } from '../../src/core/support/options.ts'
import type { Clock } from '../../src/core/time/clock.ts'
import type { SimulatedCluster } from './cluster.ts'
import { ConnectionLostError, PoolTimeoutError, ServerError } from './protocol.ts'
import { SimulatedNode, type SimulatedNodeSpec } from './simulated-node.ts'

export interface SimulatedEngineOptions {
  /** The name of this process in the network. */
  readonly from: string
  /** The clock of that process. */
  readonly clock: Clock
  /** The limit of connections to each node. Default 10. */
  readonly maxConnections?: number
  /** How long to wait for a connection, in ms. Default 2 000. */
  readonly connectTimeoutMs?: number
  /** The timeout of a statement, in ms, after which its connection is closed. Default 5 000. */
  readonly statementTimeoutMs?: number
  /** Whether the process has permission to read a server's timeline history. Default true. */
  readonly readsHistory?: boolean
  /** Whether the process has permission to read the primary's log. Default false. */
  readonly readsLog?: boolean
  /** Chooses the primary. Default: the process chooses. */
  readonly authority?: Authority | undefined
}

export const SIMULATED_ENGINE_OPTIONS: Kinds<SimulatedEngineOptions> = {
  from: NAME,
  clock: CLOCK,
  maxConnections: number({ integer: true, min: 1 }),
  connectTimeoutMs: number({ above: 0, max: MAX_TIMER_MS }),
  statementTimeoutMs: number({ above: 0, max: MAX_TIMER_MS }),
  readsHistory: FLAG,
  readsLog: FLAG,
  authority: having('an authority', 'ask'),
}

export const SIMULATED_ENGINE_DEFAULTS = Object.freeze({
  maxConnections: 10,
  connectTimeoutMs: 2_000,
  statementTimeoutMs: 5_000,
  readsHistory: true,
  readsLog: false,
})

/** Creates the engine, by which `src/core` uses simulated servers. */
export function simulatedEngine(
  cluster: SimulatedCluster,
  options: SimulatedEngineOptions,
): Engine<SimulatedNodeSpec, SimulatedNode> {
  const { from, clock, maxConnections, connectTimeoutMs, statementTimeoutMs, readsHistory, readsLog } = withDefaults(
    SIMULATED_ENGINE_DEFAULTS,
    options,
  )

  const open = (address: string) => cluster.connect(from, address)
  return {
    connect: (spec, picture) =>
      new SimulatedNode(spec, picture, { clock, maxConnections, connectTimeoutMs, statementTimeoutMs, open }),
    authority: options.authority,
    rerouteReasonOf,
    entries: { show: (node, text, timeoutMs) => node.showEntry(text, timeoutMs) },
    readLog: (node, request, timeoutMs) =>
      readsLog ? node.readLog(request, timeoutMs) : Promise.reject(new LogUnavailable('the user lacks the privilege')),
    history: async (node, timelineId, timeoutMs) => (readsHistory ? node.history(timelineId, timeoutMs) : undefined),
  }
}

function rerouteReasonOf(error: unknown, onReplica: boolean): RerouteReason | undefined {
  if (error instanceof ConnectionLostError) return 'unreachable'
  if (error instanceof PoolTimeoutError) return 'busy'
  if (error instanceof ServerError && error.code === 'read-only' && onReplica) return 'needs-primary'
  return undefined
}
