/**
 * Runs a read that has a precaution (`session/request-needs.ts`). The application has not asked for the precaution, so it
 * must not fail a read that the session's own guarantee allows.
 *
 * - The ladder may have no rung for the primary, or may end in `notReady()`. Here the primary is its last rung.
 * - There may be no primary. Then a GET that lacks its token reads any replica, and its outcome says `eventual`.
 */
import type { Cluster } from '../cluster/cluster.js'
import type { Ladder } from '../routing/ladder.js'
import { NotServedError } from '../routing/not-served-error.js'
import { primary } from '../routing/primary.js'
import type { Session } from '../session/session.js'
import type { RouteOptions } from './read-options.js'

const PRIMARY = primary()
const WITHOUT_PRIMARY =
  'the primary is not available, so a replica has served a GET that has credentials and no token. Its reads may be old, and ' +
  "their outcomes say 'eventual'. Where such a read should fail instead, give the middleware guarantee: 'latest'"

/** Calls `read` with the options for the precaution. Calls it again without the precaution if no node could serve. */
export async function readWithPrecaution<O extends RouteOptions, R>(
  session: Session,
  options: O,
  { ladder, cluster }: { readonly ladder: Ladder; readonly cluster: Cluster },
  read: (options: O) => Promise<R>,
): Promise<R> {
  const rungs = (options.ladder ?? session.ladder ?? ladder).filter(({ name }) => name !== 'notReady')
  try {
    return await read({ ...options, ladder: [...rungs, PRIMARY] })
  } catch (error) {
    if (!(error instanceof NotServedError) || !session.fallsBack || cluster.writable) throw error
    const result = await read({ ...options, skipsPrecaution: true })
    session.warn(WITHOUT_PRIMARY)
    return result
  }
}
