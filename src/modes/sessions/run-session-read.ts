/** Runs a session's read from the session cache, or from any replica while there is no primary, where its needs allow that. */

import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import { isTokenless } from '../../core/position/guarantee.ts'
import type { CachedResult } from '../../core/seam/cached-result.ts'
import type { ModeRead, RunRead } from '../../core/seam/mode.ts'
import { needsWithoutSession } from '../../core/seam/read-needs.ts'
import { NotServedError } from '../../core/walk/not-served-error.ts'
import { readOwn } from '../caches/own-values.ts'
import type { ModeContext } from '../mode-context.ts'
import type { ReadOptions } from '../options.ts'
import { isQuorum } from '../quorum/quorum.ts'
import type { Session } from './session/session.ts'

const WITHOUT_PRIMARY =
  'the primary is not available, so a replica has served a GET that has credentials and no token. Its reads may be stale, and ' +
  "their outcomes say 'eventual'. To make such reads fail instead, give the middleware guarantee: 'latest'"

type Context = ModeContext<Lease, EngineNode>

/** See `Mode.wrapRead`. */
export function runSessionRead<R>(session: Session, read: ModeRead, run: RunRead<R>, context: Context): Promise<R> {
  const reading = runWithCache(session, read, run, context)
  if (!read.needs.fallsBack) return reading

  return reading.catch(async error => {
    // A full pool is no reason: the primary is healthy, and a plain pool would show no stale rows.
    if (!(error instanceof NotServedError) || context.cluster.writable) throw error

    read.needs = needsWithoutSession('eventual')
    const result = await run()
    session.warn(WITHOUT_PRIMARY)
    return result
  })
}

function runWithCache<R>(session: Session, read: ModeRead, run: RunRead<R>, context: Context): Promise<R> {
  const { own, signal, scopes, ladder = session.ladder ?? context.ladder }: ReadOptions<R> = read.options
  // No value in the session cache is known to show the commits of others.
  if (own === undefined || isTokenless(read.needs.guarantee)) return run()

  const isAlone = signal !== undefined || ladder.some(isQuorum)
  const load = async (cached?: CachedResult<R>) => ({ result: await run(cached), outcome: read.outcome! })
  return readOwn({ session, own, scopes, read: load, signal, isAlone }, context)
}
