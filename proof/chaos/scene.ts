import type { Cluster } from '../../src/testing/cluster.ts'
import type { VersionRecord } from '../../src/testing/history/record.ts'
import type { Addresses } from './addresses.ts'
import type { Dialect } from './dialects.ts'
import type { Router } from './routers.ts'
import type { FaultKind } from './schedule.ts'

/** The kinds that a run counts. `rejoin` is a part of a promotion, but counts separately. */
export type CountedFault = FaultKind | 'rejoin'

/** The parts of a run that faults can hit. */
export interface Scene {
  readonly cluster: Cluster
  /** The routers' way to the servers. Open only in a run with a fault that moves them. */
  readonly addresses: Addresses
  readonly dialect: Dialect
  readonly routers: readonly Router[]
  /** Counts a fault that has taken effect. */
  injected(kind: CountedFault): void
  /** Resolves when a write that begins after this call has been acknowledged. */
  nextWrite(): Promise<void>
  /** Records the versions on a server before the server is rebuilt. */
  witnessed(versions: readonly VersionRecord[]): void
}
