/** The values of `session.put()` and `session.cached()`, which enter and leave the session cache without a statement. */

import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import { publish } from '../../core/events/events.ts'
import type { Outcome } from '../../core/events/outcome.ts'
import { isTokenless } from '../../core/position/guarantee.ts'
import type { ScopeId } from '../../core/position/scope-id.ts'
import { type Ladder, rulesOf } from '../../core/routing/ladder.ts'
import type { ReadFacts } from '../../core/seam/read-needs.ts'
import { describeError } from '../../core/support/describe-error.ts'
import { SESSION_CACHE } from '../../core/walk/outcome-of.ts'
import type { ModeContext } from '../mode-context.ts'
import type { CacheEntry, PutValue } from '../session-cache/cache-entry.ts'
import { type KeptValue, sessionCache } from '../session-cache/session-cache.ts'
import { fenceOf } from '../sessions/fences/fence-of.ts'
import type { Session } from '../sessions/session/session.ts'
import { allWrites, neededBy } from '../sessions/token/history.ts'
import { deepCopy } from './deep-copy.ts'
import { asRows, isNewEnough, noteHit, publishCacheUse } from './own-values.ts'

type Context = ModeContext<Lease, EngineNode<Lease>>

interface CachedRead extends ReadFacts {
  readonly ladder?: Ladder | undefined
  readonly scopes?: readonly ScopeId[] | undefined
}

const DEFAULT_RUNG = sessionCache()

/** The parts of a `Situation` that `sessionCache()` ignores. */
const NO_LOAD = { excluded: undefined, fallbacksInFlight: 0, ownInFlight: 0, pinShare: 0, writeQuorum: () => 1, turn: 0 }

const FROM_MEMORY: Omit<Outcome, 'guarantee'> = {
  node: SESSION_CACHE,
  rung: DEFAULT_RUNG.name,
  fallback: undefined,
  wait: undefined,
  waitedMs: 0,
  possiblyLost: false,
  stalenessMs: undefined,
  tooOld: false,
  reroutes: 0,
}

const PUT_WITHOUT_USER =
  "put() keeps its value only for this request, because the user is not known. Set the middleware's user option, or call " +
  'session.identify() before put(). This is logged once'

/** Copies a value for the cache, and warns if no later request can get it. Never throws, since the write is done. */
export function preparePut(session: Session, value: object, { log }: Context): KeptValue {
  // Outside a request, the application can keep the session itself for its next read.
  if (session.user === undefined && session.needs.request !== undefined) log.once('put-without-user', PUT_WITHOUT_USER)

  try {
    const copy = deepCopy(value)
    return { rows: asRows(copy), put: { value: copy } }
  } catch (error) {
    return { rows: asRows(value), put: { problem: describeError(error) } }
  }
}

/**
 * Whether a value that is put now may lack a write that its position would include.
 *
 * **The race.** A handler saves a caption, calls a slow service, writes an audit row, and puts the caption. A newer caption that
 * was saved meanwhile lies before the audit row's position, so the value would pass for fresh. Likewise, two requests of one user
 * each read a list, add a row and put the list without the other's row.
 *
 * **The rule.** Tidemark cannot see when a value was computed. So it must come from the session's first write, after which the
 * session has needed no later position. And no other session of the user may have written since this one was opened.
 */
export function mayBeOutdated(session: Session, isInTransaction: boolean, { caches }: Context): boolean {
  const { user, root, causal } = session
  if (user !== undefined && caches.writers.lastWriteBeside(user, root.putOrigins) > root.openedAt) return true

  const first = root.putOrigins.afterFirstWrite
  if (first === undefined) return false
  return isInTransaction || first.uncertain || !allWrites(first).includes(allWrites(causal.here))
}

/** A copy of the value that was put under `key`, if the rules of `sessionCache()` let it serve this read. */
export async function findPutValue(
  session: Session,
  key: string,
  read: CachedRead,
  context: Context,
): Promise<PutValue | undefined> {
  const find = () => context.caches.get(session.author, key)
  const isUsable = find()?.put !== undefined && usesCache(session, read, context) && (await session.ready())

  // A write may have replaced or removed the entry during the wait.
  const entry = find()
  const result = entry?.put === undefined ? 'miss' : isUsable ? judge(entry, session, read, context) : 'bypassed'
  publishCacheUse(session, context, result)
  if (entry === undefined || result !== 'hit') return undefined

  recordHit(entry, session, context)
  return deepCopy(entry.put)
}

/** No cached value is known to show other users' commits, or the changes of an open transaction. */
function usesCache(session: Session, read: CachedRead, { useReplicas }: Context): boolean {
  const { guarantee } = session.needsOf(read)
  const needsOnlyOwnWrites = guarantee !== 'eventual' && !isTokenless(guarantee)
  return needsOnlyOwnWrites && session.causal.openTransactions === 0 && useReplicas !== false
}

function judge(entry: CacheEntry, session: Session, read: CachedRead, context: Context): 'hit' | 'refused' | 'bypassed' {
  const { cluster, clock, log } = context
  const { causal, guarantee } = session
  const { scopes, ladder = session.ladder ?? context.ladder } = read

  if (entry.put?.problem !== undefined) {
    const remedy = "Give put() plain data, such as the result of a model's toJSON()"
    log.once(
      'uncopyable-value',
      `session.cached() has called its loader, because the value that was put is not kept: ${entry.put.problem}. ${remedy}`,
    )
    return 'refused'
  }
  if (!isNewEnough(entry, session, neededBy(causal.here, guarantee, scopes))) return 'refused'
  if (context.caches.isOutdated(entry, scopes)) return 'refused'

  const rung = ladder.find(({ name }) => name === DEFAULT_RUNG.name) ?? DEFAULT_RUNG
  const fence = fenceOf(causal.here, guarantee, cluster, scopes)
  return rulesOf(rung).step({ ...NO_LOAD, cluster, fence, now: clock.now(), cached: entry })?.kind === 'cached'
    ? 'hit'
    : 'bypassed'
}

function recordHit(entry: CacheEntry, session: Session, { cluster }: Context): void {
  const outcome = { ...FROM_MEMORY, guarantee: session.guarantee }
  if (!session.quiet) publish('tidemark:read', () => ({ db: cluster.name, ...outcome }))

  noteHit(entry, session)
  session.lastOutcome = outcome
  session.served.degradeTo('cached')
  session.served.readFrom(undefined)
}
