/**
 * Warns a client whose token names a write that a failover may have lost.
 *
 * The core finds such a write when it routes a read. A read with an obstacle goes to the primary without the core, as many do
 * right after a failover, while the catalog is being checked. The primary lacks the write too, so those reads are checked here.
 */
import { untilAborted } from '../../../core/time/until-aborted.ts'
import * as wire from '../../wire/index.ts'
import type { Client } from '../state/client.ts'
import type { Request } from '../state/request-reader.ts'
import { readsNoTable } from './obstacle.ts'
import { countsAsRead, startsStatement } from './primary-request.ts'
import { knowsOtherTimeline } from './read-scope.ts'

export const POSSIBLY_LOST = wire.errorResponse({
  severity: 'WARNING',
  code: '01000',
  message: 'a write that tidemark.token names may have been lost in a failover',
})

/** Whether the request reads a table for a token from before a failover. A ping must not use up the one warning. */
export function mayMissLostWrite(request: Request, client: Client): boolean {
  const { session } = client.tokens
  if (session === undefined || !knowsOtherTimeline(session, client)) return false

  return request
    .filter(startsStatement)
    .flatMap(({ shape }) => shape?.statements ?? [])
    .map(text => client.state.classify(text))
    .some(classified => countsAsRead(classified) && !readsNoTable(classified))
}

/** The primary's position replaces a lost write in the token, so that the warning comes once. */
export async function warnOfLostWrite({ context, tokens, output }: Client, signal: AbortSignal): Promise<void> {
  const { executor } = context.database
  const session = tokens.session!
  const fence = await untilAborted(executor.modes.sessionPositions.fenceOnPrimary(session), signal).catch(error => {
    if (!signal.aborted) throw error
  })
  if (fence?.kind !== 'possibly-lost') return

  const { doubts } = session.causal
  const position = await executor.positions.latest()
  if (position !== undefined) session.settle(position, doubts, fence.position)
  output.write(POSSIBLY_LOST)
}
