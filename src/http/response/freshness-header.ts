/** Reports `session.freshness` to the client. */
import { type Freshness, isWorse } from '../../modes/sessions/state/freshness.ts'
import type { HeaderWriter } from '../protocol/headers.ts'
import { isForSharedCaches, keepFromSharedCaches } from './cache-control.ts'

const FRESHNESS_HEADER = 'Tidemark-Freshness'

/**
 * Leaves a fresh response unchanged. The middlewares of several databases share the header, and the worst value stays.
 *
 * No cache may store the header. A shared cache would show it to other users. A browser would keep it after a `304`, which
 * cannot remove a header, so a page that polls would say "syncing" forever.
 *
 * A stale response for shared caches gets no header instead. The application accepts stale rows in it, and needs its CDN most
 * during an outage.
 */
export function addFreshness(response: HeaderWriter, freshness: Freshness): void {
  if (freshness === 'fresh' || !isWorse(freshness, response.get(FRESHNESS_HEADER))) return
  if (freshness === 'stale' && isForSharedCaches(response)) return

  response.set(FRESHNESS_HEADER, freshness)
  keepFromSharedCaches(response)
  const directives = response.get('Cache-Control') ?? 'private'
  if (!/\bno-store\b/i.test(directives)) response.set('Cache-Control', `${directives}, no-store`)
}
