/** Derives a ladder that ends with the primary, for reads that the application's own ladder must not fail. */

import type { Fence } from '../../core/routing/fence.ts'
import type { Ladder, Rung } from '../../core/routing/ladder.ts'
import { fallsBackToPrimary, primary } from '../../core/routing/primary.ts'

const PRIMARY = primary()

/** The ladder for a read that may neither be stale nor be refused. */
export function withoutDegrading(ladder: Ladder): Ladder {
  const isStrict = ({ fenced, name }: Rung) => fenced && name !== 'notReady'
  return ladder.every(isStrict) && ladder.some(fallsBackToPrimary) ? ladder : withPrimaryLast(ladder.filter(isStrict))
}

export function withPrimaryLast(ladder: Ladder): Ladder {
  return [...ladder.filter(({ name }) => name !== 'notReady'), PRIMARY]
}

/** Whether `ladder` must end with the primary, because a floor would otherwise fail the read. */
export function needsPrimaryForFloor({ floor }: Fence, ladder: Ladder): boolean {
  return floor === 'blocks' || (floor === 'expired' && !ladder.some(fallsBackToPrimary))
}

/**
 * A session keeps a lost write until the primary has served one of its reads. A ladder that degrades first would therefore do so
 * for good, on a healthy cluster. If the ladder has a later rung for the primary, that rung's limits apply.
 */
export function withPrimaryBeforeDegrading(ladder: Ladder): Ladder {
  const degradesAt = ladder.findIndex(({ name, fenced }) => name === 'notReady' || !fenced)
  const before = degradesAt < 0 ? ladder : ladder.slice(0, degradesAt)
  if (before.some(fallsBackToPrimary)) return ladder

  return [...before, ladder.find(fallsBackToPrimary) ?? PRIMARY, ...ladder.slice(before.length)]
}
