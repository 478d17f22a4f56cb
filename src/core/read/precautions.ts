/**
 * Runs a read that has a precaution (`session/request-needs.ts`). The application has not asked for the precaution, so it
 * must not fail a read that the session's own guarantee allows.
 *
 * - The ladder may have no rung for the primary, or may end in `notReady()`. Here the primary is its last rung.
 * - There may be no primary. Then the read runs with the session's tokens alone, and its outcome says `eventual`.
 *
 * **The race.** A POST reads an old row while the primary restarts, and writes it back a moment later. That is the lost
 * update which `may-write` prevents. So the write gets the read's error. A plain pool would have failed the read.
 */
import { NotReadyError } from '../routing/degrade.js'
import type { Ladder } from '../routing/ladder.js'
import { NotServedError } from '../routing/not-served-error.js'
import { primary } from '../routing/primary.js'
import type { Session } from '../session/session.js'
import type { RouteOptions } from './read-options.js'

const PRIMARY = primary()
const WITHOUT_PRIMARY =
  'the primary is not available, so a replica has served a request that needs the latest commits. Its reads may be old, and ' +
  "their outcomes say 'eventual'. Where such a read should fail instead, give the middleware guarantee: 'latest'"

/** Calls `read` with the options for the precaution. Calls it again without the precaution if no node could serve. */
export async function readWithPrecaution<O extends RouteOptions, R>(
  session: Session,
  options: O,
  databaseLadder: Ladder,
  read: (options: O) => Promise<R>,
): Promise<R> {
  const rungs = (options.ladder ?? session.ladder ?? databaseLadder).filter(({ name }) => name !== 'notReady')
  try {
    return await read({ ...options, ladder: [...rungs, PRIMARY] })
  } catch (error) {
    if (!(error instanceof NotServedError || error instanceof NotReadyError)) throw error
    const result = await read({ ...options, skipsPrecaution: true })
    session.noteOldRead(error)
    session.warn(WITHOUT_PRIMARY)
    return result
  }
}
