/**
 * Test paths for the guarantee `latest`. Somebody else writes, with the plain driver. Each read has a new session without
 * a token, so Tidemark knows nothing of the write.
 */
import type { Ladder } from '../../core/routing/ladder.ts'
import { primary } from '../../core/routing/primary.ts'
import { replica } from '../../modes/strategies/replica.ts'
import { wait } from '../../modes/strategies/wait.ts'
import type { Client, Path } from '../path.ts'
import { plainWriter } from './control-paths.ts'
import type { PathContext } from './path-context.ts'
import { byPool, bySession, readBy, type Way } from './session-client.ts'

/** Waits longer than the replicas lag, so that replicas serve. */
const PATIENT = [replica(), wait({ budgetMs: 1_000 }), primary()]

export async function latestPaths(context: PathContext): Promise<Path[]> {
  const db = await context.routers.add({ guarantee: 'latest' })
  return [
    latestPath('latest, no token', context, () => byPool(db.session(), db)),
    latestSessionsPath('latest, waiting', context, PATIENT),
  ]
}

/** A path whose sessions choose `latest`, on a database with another guarantee. */
export function latestSessionsPath(name: string, context: PathContext, ladder: Ladder): Path {
  return latestPath(name, context, () => bySession(context.routers.shared.session(undefined, { guarantee: 'latest', ladder })))
}

function latestPath(name: string, context: PathContext, newWay: () => Way): Path {
  const client: Client = { write: plainWriter(context), read: key => readBy(newWay(), context.scratch, key) }
  return { name, asked: 'latest', readsOthers: true, client: () => client }
}
