/**
 * Presets: complete strategies that an application can choose by name. Each consists of public rungs and
 * policies, so it can be copied and changed.
 */

import { DEFAULT_LADDER, fastest } from '../core/routing/fastest.ts'
import type { Ladder } from '../core/routing/ladder.ts'
import { primary } from '../core/routing/primary.ts'
import type { WritePolicy } from '../core/seam/write-policy.ts'
import { quorum } from '../modes/quorum/quorum.ts'
import { sessionCache } from '../modes/session-cache/session-cache.ts'
import { appliedOn } from '../modes/strategies/applied-on.ts'
import { replica } from '../modes/strategies/replica.ts'
import { sticky } from '../modes/strategies/sticky.ts'
import { wait } from '../modes/strategies/wait.ts'

/** A ladder for reads, together with a policy for acknowledging writes. */
export interface Preset {
  readonly ladder: Ladder
  readonly writePolicy?: WritePolicy
}

export type PresetName = 'leader-reads' | 'token-fence' | 'quorum' | 'write-through-cache' | 'fence-on-write' | 'fastest'

export const PRESETS: Readonly<Record<PresetName, Preset>> = Object.freeze({
  /** After a write, the session that wrote reads from the primary until every replica has applied the write. */
  'leader-reads': { ladder: [sticky(), fastest()] },
  /** Reads prefer to wait up to a second for a replica, to keep load off the primary. */
  'token-fence': { ladder: [replica(), wait({ budgetMs: 1_000 }), primary()] },
  /** A write is acknowledged when a majority of the nodes has applied it. A read uses the freshest node of a majority. */
  quorum: { ladder: [quorum(), primary()], writePolicy: quorum() },
  /** A user's own recent values come from this process's memory until a replica has them. */
  'write-through-cache': { ladder: [replica(), sessionCache(), fastest()] },
  /** A write is acknowledged when every replica has applied it. So a slow replica slows down all writes, up to the time-out. */
  'fence-on-write': { ladder: [fastest()], writePolicy: appliedOn('all', { onTimeout: 'return' }) },
  /** The default: a read goes to the node that should answer first. */
  fastest: { ladder: DEFAULT_LADDER },
})

export const PRESET_NAMES = Object.keys(PRESETS) as readonly PresetName[]
