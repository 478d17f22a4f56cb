/**
 * Keeps replication lag out of TypeORM's query cache. An entry serves everybody until it expires, so a row from a lagging replica
 * would hide a write from its author, even if the author has removed the entry after that write.
 *
 * TypeORM passes its query runner to the cache, and after a miss sends the query on that runner. From then on the runner reads
 * with `latest`. A transaction has chosen its server before, so its rows are stored only if that is the primary.
 */
import { fastest } from '../../core/routing/fastest.ts'
import type { Attachment } from '../attach/attachment.ts'
import { wrapMethod } from '../attach/hooks/wrap-method.ts'
import type { QueryResultCache, QueryRunner } from './internals.ts'

/** The caller's own ladder may accept stale rows. */
const FILLING = { guarantee: 'latest', ladder: [fastest()] } as const

const patched = new WeakSet<QueryResultCache | QueryRunner>()

/** May be called repeatedly, because `setOptions()` replaces the cache. */
export function fillWithLatest(cache: QueryResultCache | undefined, attachment: Attachment): void {
  if (cache === undefined || patched.has(cache)) return
  patched.add(cache)

  wrapMethod(cache, 'getFromCache', async (lookUp, _, runner) => {
    const entry = await lookUp()
    if (runner !== undefined) readLatest(runner, attachment)
    return entry
  })
  wrapMethod(cache, 'storeInCache', async (store, _, _saved, runner) => {
    const mayBeStale = runner?.isTransactionActive && !attachment.isOnPrimary(await runner.connect())
    return mayBeStale ? undefined : store()
  })
}

function readLatest(runner: QueryRunner, { db }: Attachment): void {
  if (patched.has(runner)) return
  patched.add(runner)

  wrapMethod(runner, 'query', query => (runner.isTransactionActive ? query() : db.withOptions(FILLING, query)))
}
