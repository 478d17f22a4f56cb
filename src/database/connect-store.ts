/** Connects a token store to a database: users' positions, shared writes, and the expiry of both. */

import type { Cluster } from '../core/cluster/cluster.ts'
import type { PrimarySamples } from '../core/cluster/primary-samples.ts'
import type { EngineNode, Lease } from '../core/engine/engine.ts'
import type { OperatorLog } from '../core/events/operator-log.ts'
import { recurringWarnings } from '../core/events/recurring-warnings.ts'
import { Position } from '../core/position/position.ts'
import type { Clock } from '../core/time/clock.ts'
import { type CurrentWork, PendingShares } from '../modes/sessions/fences/pending-shares.ts'
import { appliedByAll, Expiry } from '../modes/sessions/store/expiry.ts'
import { SharedWrites } from '../modes/sessions/store/shared-writes.ts'
import type { MarkRow } from '../modes/sessions/store/store-mark.ts'
import { StoredPositions } from '../modes/sessions/store/stored-positions.ts'
import { needsMark, type TokenStore } from '../modes/sessions/store/token-store.ts'
import { DATABASE_DEFAULTS, type DatabaseConfig } from './database-config.ts'
import type { Executor } from './executor.ts'

interface StoreParts<L extends Lease, N extends EngineNode<L>> {
  readonly cluster: Cluster
  readonly clock: Clock
  readonly log: OperatorLog
  readonly executor: Executor<L, N>
  readonly samples: PrimarySamples
  readonly isIdle: () => boolean
  readonly row: MarkRow | undefined
  readonly currentWork: CurrentWork
}

export interface ConnectedStore {
  readonly stored: StoredPositions
  /** `undefined` with commit wait, whose reads use no stored position. */
  readonly sharedWrites: SharedWrites | undefined
  readonly expiry: Expiry
}

export function connectStore<L extends Lease, N extends EngineNode<L>>(
  store: TokenStore,
  { guarantee, storeTimeoutMs = DATABASE_DEFAULTS.storeTimeoutMs }: DatabaseConfig,
  parts: StoreParts<L, N>,
): ConnectedStore {
  const { cluster, clock, log, executor, samples, isIdle, row } = parts
  const markLog = { warn: recurringWarnings(cluster.name, log, 'store-mark'), info: (message: string) => log.info(message) }
  const latestPosition = () => executor.positions.latest()
  const mark = row !== undefined && needsMark(store) ? { row, clock, cluster, log: markLog, latestPosition } : undefined

  const positionAfter = (time: number) => samples.after(time)
  const stored = new StoredPositions(store, clock, storeTimeoutMs, { db: cluster.name, log, mark, positionAfter })
  const sharedWrites = guarantee === 'commit-wait' ? undefined : shareWritesIn(stored, parts)

  // While a replica cannot be asked, no position is out of date. The store may still do its other work.
  const applied = () => (isIdle() ? undefined : (appliedByAll(cluster) ?? Position.zero))
  return { stored, sharedWrites, expiry: new Expiry(stored, applied, clock) }
}

function shareWritesIn<L extends Lease, N extends EngineNode<L>>(
  stored: StoredPositions,
  { cluster, executor, currentWork }: StoreParts<L, N>,
): SharedWrites {
  const sharedWrites = new SharedWrites({
    stored,
    cluster,
    latestPosition: () => executor.positions.latest(),
    findLaterPrimary: writes => executor.context.lostWriteDetector.findLaterPrimary(writes),
  })
  Object.assign(executor.context, { pendingShares: new PendingShares(sharedWrites, currentWork) })
  return sharedWrites
}
