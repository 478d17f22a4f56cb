/** The steps of `db.shareWrites()`. */

import type { EngineNode, Lease } from '../core/engine/engine.ts'
import type { OperatorLog } from '../core/events/operator-log.ts'
import { isTokenless } from '../core/position/guarantee.ts'
import type { Session } from '../modes/sessions/session/session.ts'
import { type Audience, keysOf } from '../modes/sessions/store/audience.ts'
import type { Executor } from './executor.ts'

const SHARES_WITHOUT_STORE =
  'shareWrites() has named users, but there is no token store, so they can miss the write. Pass the option store to tidemark() in every process'

interface Sharing<L extends Lease, N extends EngineNode<L>> {
  readonly executor: Executor<L, N>
  readonly log: OperatorLog
  readonly session: Session | undefined
  readonly started: (() => Promise<void>) | undefined
}

export async function shareWrites<L extends Lease, N extends EngineNode<L>>(
  audience: Audience,
  sharing: Sharing<L, N>,
): Promise<void> {
  const { executor, log, session, started } = sharing
  const keys = keysOf(audience)
  const { pendingShares, guarantee, cluster } = executor.context
  if (keys.length === 0) return

  const lacksStore = pendingShares === undefined && audience.users?.length && !isTokenless(guarantee)
  if (lacksStore) log.once('share-without-store', SHARES_WITHOUT_STORE)

  const held = holdEarlierCommits(sharing)
  if (pendingShares !== undefined && cluster.primary === undefined) await started?.()
  await Promise.all([held, pendingShares?.share(keys, session)])
}

/** Reads with commit wait use no stored position, and nobody has held the commits of other pools. So they are held now. */
async function holdEarlierCommits<L extends Lease, N extends EngineNode<L>>({ executor, started }: Sharing<L, N>): Promise<void> {
  const { commitWait } = executor
  if (commitWait === undefined) return

  await started?.()
  await commitWait.hold()
}
