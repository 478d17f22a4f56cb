/** Serves reads from the session cache (a user's own recent values), and decides when values enter and leave it. */

import type { Cluster } from '../../core/cluster/cluster.ts'
import { type Events, publish } from '../../core/events/events.ts'
import type { Served } from '../../core/events/outcome.ts'
import type { Position } from '../../core/position/position.ts'
import type { ScopeId } from '../../core/position/scope-id.ts'
import type { CachedResult } from '../../core/seam/cached-result.ts'
import type { Clock } from '../../core/time/clock.ts'
import { untilAborted } from '../../core/time/until-aborted.ts'
import type { CacheEntry } from '../session-cache/cache-entry.ts'
import type { KeptValue, KeptWrite, SessionCaches } from '../session-cache/session-cache.ts'
import type { Session } from '../sessions/session/session.ts'
import { allWrites, neededBy } from '../sessions/token/history.ts'
import { deepCopy } from './deep-copy.ts'

export interface OwnValuesContext {
  readonly caches: SessionCaches
  readonly cluster: Cluster
  readonly clock: Clock
}

/** The part of a result that the session cache keeps: its rows. */
export type Rows = CacheEntry['rows']

/** A value for the session cache: its key, and how to convert between rows and the result of a statement. */
export interface OwnValue<R> {
  readonly key: string
  rowsOf(result: R): Rows
  /** Returns a result with these rows. Other fields are copied from `result`, if that is given. */
  withRows(rows: Rows, result?: R): R
}

/** Converts a cached value into the result that the application expects. */
function ownResult<R>(own: OwnValue<R>, entry: CacheEntry): R {
  const { rows, put } = entry
  // The rows of a value that was put share their nested objects with it, which a reader must not be able to change.
  return own.withRows(copied(put?.value === undefined ? rows : asRows(deepCopy(put.value))))
}

function asCachedResult<R>(own: OwnValue<R>, entry: CacheEntry): CachedResult<R> {
  return { position: entry.position, storedAt: entry.storedAt, result: () => ownResult(own, entry) }
}

/** The rows that a read with `{ cache: key }` gets for a value of `session.put()`. */
export function asRows(value: unknown): Rows {
  return Array.isArray(value) ? [...value] : [value as Rows[number]]
}

interface OwnRead<R> {
  readonly session: Session
  readonly own: OwnValue<R>
  readonly scopes: readonly ScopeId[] | undefined
  /** Routes and sends the read. It gets the cached value if that is new enough, and the ladder chooses between it and a server. */
  readonly read: (cached: CachedResult<R> | undefined) => Promise<Served<R>>
  readonly signal: AbortSignal | undefined
  readonly isAlone: boolean
}

/**
 * Runs a read whose value may be in the session cache under `own.key`.
 *
 * Reads of the same key that run at the same time share one query. A read does not join a query that may miss something
 * that the read must see. Two kinds of reads always have a query of their own (`isAlone`):
 *
 * - A read with a deadline. A shared query could make other reads fail at that deadline, or make this read miss it.
 * - A quorum read. It must show every write that was acknowledged before it began, and another read's query began
 *   earlier.
 */
export async function readOwn<R>(
  { session, own, scopes, read, signal, isAlone }: OwnRead<R>,
  context: OwnValuesContext,
): Promise<R> {
  const lookup = session.startLookup()
  if (lookup !== undefined) await untilAborted(lookup, signal)
  const { caches, cluster } = context
  const { author } = session

  // Without an upper bound for the read, a cached value can never be proven fresh enough.
  if (session.causal.here.uncertain) {
    publishCacheUse(session, context, 'bypassed')
    return (await read(undefined)).result
  }

  const needed = neededBy(session.causal.here, session.guarantee, scopes)
  const monotonic = session.guarantee === 'monotonic-reads'
  let loaded = false
  const load = () => {
    loaded = true
    return loadOwn(session, own, { needed, scopes }, context, read)
  }

  // Only the session that loads remembers the bound of what the load has shown.
  const shares = !isAlone && !monotonic
  let served = await (shares ? caches.loadOnce(author, own.key, needed, load) : load())
  // The ladder of the loading read may allow stale results. This read has not chosen that.
  if (!loaded && served.outcome.guarantee === 'eventual') served = await load()

  const { result, outcome } = served
  // Each read publishes one event, also one that has waited for another read's load.
  if (!loaded && !session.quiet && !session.served.isUncounted) publish('tidemark:read', () => ({ db: cluster.name, ...outcome }))
  session.lastOutcome = outcome
  if (outcome.rung === 'sessionCache') session.served.degradeTo('cached')
  session.served.readFrom(undefined)
  return own.withRows(copied(own.rowsOf(result)), result)
}

/** Runs the read with the cached value, if that shows every write up to `needed`. Then brings the cache up to date. */
async function loadOwn<R>(
  session: Session,
  own: OwnValue<R>,
  { needed, scopes }: { readonly needed: Position; readonly scopes: readonly ScopeId[] | undefined },
  context: OwnValuesContext,
  read: (cached: CachedResult<R> | undefined) => Promise<Served<R>>,
): Promise<Served<R>> {
  const { caches, cluster, clock } = context
  const { author } = session
  const { key } = own

  const entry = caches.get(author, key)
  const isFresh = entry !== undefined && isNewEnough(entry, session, needed) && !caches.isOutdated(entry, scopes)
  const served = await read(isFresh ? asCachedResult(own, entry) : undefined)

  if (served.outcome.rung === 'sessionCache') {
    publishCacheUse(session, context, 'hit')
    if (entry !== undefined) noteHit(entry, session)
    return served
  }

  if (entry === undefined) publishCacheUse(session, context, 'miss')
  else publishCacheUse(session, context, isFresh ? 'bypassed' : 'refused')
  if (served.outcome.guarantee === 'eventual') return served

  // If a replica has served, it has the write, and the cached value is not needed any more. While only the primary
  // has the write, the value is kept up to date.
  const keeps = served.outcome.node === cluster.primary?.id && !needed.isZero
  if (keeps) caches.put(author, key, { rows: own.rowsOf(served.result), position: needed, storedAt: clock.now() })
  else caches.delete(author, key)
  return served
}

/** Whether the value shows every write up to `needed` and, with monotonic reads, everything that the session has read. */
export function isNewEnough(entry: CacheEntry, session: Session, needed: Position): boolean {
  return shows(entry, needed) && (session.guarantee !== 'monotonic-reads' || showsEarlierReads(entry, session))
}

/**
 * Another session of the same user may have cached this value, and the replicas may still lack its write. So with monotonic
 * reads, this session's later reads must see the value's position, too.
 */
export function noteHit({ bound }: CacheEntry, session: Session): void {
  if (session.guarantee === 'monotonic-reads' && bound !== undefined) session.causal.saw(bound)
}

function showsEarlierReads({ bound, floor }: CacheEntry, session: Session): boolean {
  return bound !== undefined && floor?.includes(session.causal.here.reads) === true
}

export function publishCacheUse(
  session: Session,
  { cluster }: OwnValuesContext,
  result: Events['tidemark:cache']['result'],
): void {
  if (!session.quiet) publish('tidemark:cache', () => ({ db: cluster.name, cache: 'session', result }))
}

/**
 * Whether a cached value shows every write up to `needed`. The value is certain to show two things: everything up to
 * `floor`, and the write at `position`.
 *
 * `position` alone is no proof, because it was asked for after the commit. So it may include a later write to the same
 * key, which the same user made in another process. (If both writes ended before either position was asked for, the
 * positions are equal. Then the writes cannot be told apart.)
 */
function shows({ floor, position }: CacheEntry, needed: Position): boolean {
  if (floor === undefined) return position.includes(needed)
  return needed.entries.every(
    ({ lineage, offset }) => offset <= (floor.offsetIn(lineage) ?? -1n) || offset === position.offsetIn(lineage),
  )
}

/**
 * Puts the rows that a committed write returned into the session cache. Without rows or a position, it removes the
 * cached value instead, because the write has made that value outdated.
 */
export function keepWritten(
  { author, key, floor }: Pick<KeptWrite, 'author' | 'key'> & Partial<KeptWrite>,
  value: KeptValue | undefined,
  position: Position | undefined,
  { caches, clock }: Pick<OwnValuesContext, 'caches' | 'clock'>,
): void {
  const hasValue = value !== undefined && (value.rows.length > 0 || value.put !== undefined)
  if (!hasValue || position === undefined) caches.delete(author, key)
  else caches.put(author, key, { ...value, rows: copied(value.rows), position, bound: position, floor, storedAt: clock.now() })
}

/** Keeps a value until a replica has applied all that the session has written so far. */
export function keepAfterWrites(session: Session, key: string, value: KeptValue, context: OwnValuesContext): void {
  const { here } = session.causal
  keepWritten({ author: session.author, key }, value, here.uncertain ? undefined : allWrites(here), context)
}

/** Copies the rows, so that a caller who changes them does not change them for others. */
function copied(rows: Rows): Rows {
  return rows.map(row => (Array.isArray(row) ? ([...row] as never) : { ...row }))
}
