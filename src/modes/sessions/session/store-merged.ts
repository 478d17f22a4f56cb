/**
 * Stores the writes of a merged token for the session's user. The job or service that made them may not have known the user,
 * and a client without cookies relies on the token store alone.
 *
 * **Why the token's position will not always do.** A store that has forgotten the user relies on the next position to include all
 * of the user's earlier writes (`store/token-store.ts`). A fresh write's position does. But a job may have finished long ago, and
 * its position would then hide the user's later writes.
 *
 * **What is sound.** The position is added to an entry that exists. Any other entry begins with the primary's present position,
 * which also stands for the writes of an uncertain token.
 */
import { MAX_OFFSET, Position } from '../../../core/position/position.ts'
import { NO_ANSWER, type StoredPositions } from '../store/stored-positions.ts'
import { allWrites, type History } from '../token/history.ts'

export interface MergeTarget {
  readonly user: string
  readonly stored: StoredPositions
  latestPosition(): Promise<Position | undefined>
}

/** Resolves when the user's other requests will see the writes of `merged`. Never rejects. */
export async function storeMerged(merged: History, { user, stored, latestPosition }: MergeTarget): Promise<void> {
  const entry = await stored.get(user)
  const known = entry === NO_ANSWER ? undefined : entry
  const writes = withoutPlaceholders(allWrites(merged))

  const needsPrimary = known === undefined || merged.uncertain
  const latest = needsPrimary ? await latestPosition() : undefined
  // The requests of a user who stays unknown ask the primary themselves.
  if (entry === undefined && latest === undefined) return

  const position = writes.join(known ?? Position.zero).join(latest ?? Position.zero)
  if (!(known ?? Position.zero).includes(position)) await stored.raise(user, position)
}

function withoutPlaceholders({ entries }: Position): Position {
  return Position.of(entries.filter(({ offset }) => offset > 0n && offset < MAX_OFFSET))
}
