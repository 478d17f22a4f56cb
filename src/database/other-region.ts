/** Connects this process to another region that takes writes, by a second `Database` with that region's servers. */

import type { EngineNode, Lease, NodeSpec } from '../core/engine/engine.ts'
import { DEFAULT_NAME } from '../core/events/events.ts'
import { splitTimeline } from '../core/position/timeline.ts'
import type { OtherRegion } from '../modes/regions/regions.ts'
import { allWrites, EMPTY_HISTORY } from '../modes/sessions/token/history.ts'
import type { Database } from './database.ts'
import type { DatabaseConfig } from './database-config.ts'

/** The first poll opens a connection. With TLS and a password that takes up to ten round trips, of up to 400 ms each. */
const FAR_TIMEOUT_MS = 4_000

/** Makes the configuration for access to another region. `config`: the configuration for this process's own region. */
export function remoteRegionConfig<C extends DatabaseConfig>(config: C, region: string): C {
  const pollTimeoutMs = Math.max(config.pollTimeoutMs ?? 0, FAR_TIMEOUT_MS)
  return { ...config, region, name: `${config.name ?? DEFAULT_NAME} (${region})`, pollTimeoutMs }
}

/** Gives `regions.ts` access to the database of another region. `session`: opens a session there. */
export function otherRegion<L extends Lease, S extends NodeSpec, N extends EngineNode<L> & { readonly spec: S }>(
  name: string,
  { cluster, executor }: Database<L, S, N>,
  session: OtherRegion['session'],
): OtherRegion {
  let first: Promise<void> | undefined
  return {
    name,
    session,
    get isReachable() {
      return cluster.writable
    },
    writes: timeline => (cluster.system === undefined ? undefined : splitTimeline(timeline)?.system === cluster.system),
    async whenPolled() {
      const { monitor, watched } = executor.context
      first ??= cluster.system === undefined ? monitor.refresh() : Promise.resolve()
      await first
      // After an idle time. Otherwise, a region that was down then would never be asked again.
      await watched()
    },
    async locate(written, isUnsure) {
      const own = session(undefined, { quiet: true })
      own.causal.join({ ...EMPTY_HISTORY, writes: written, uncertain: isUnsure })
      const isCertain = await executor.modes.sessionPositions.isCertain(own)
      if (own.history.uncertain || !cluster.writable) return undefined
      const all = allWrites(own.history)
      const position = isCertain ? all : await executor.modes.sessionPositions.keptOf(all)
      // Somebody waits for this position. The process that wrote it may have ended before it wrote a row. Or there was no write,
      // and the server's log has grown by itself.
      for (const entry of position.entries) executor.context.regions?.ownLog.announce(entry)
      return { position, lost: all.without(position) }
    },
  }
}
