/** Test paths with different ladders: for each replica, each rung and each preset. Each client has its own session. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Ladder } from '../../core/routing/ladder.ts'
import { primary } from '../../core/routing/primary.ts'
import { NotServedError } from '../../core/walk/not-served-error.ts'
import { quorum } from '../../modes/quorum/quorum.ts'
import { sessionCache } from '../../modes/session-cache/session-cache.ts'
import { NotReadyError, notReady, stale } from '../../modes/strategies/degrade.ts'
import { replica } from '../../modes/strategies/replica.ts'
import { singleReplica } from '../../modes/strategies/single-replica.ts'
import { sticky } from '../../modes/strategies/sticky.ts'
import { wait } from '../../modes/strategies/wait.ts'
import type { ToolDatabase } from '../engines/tool-engine.ts'
import type { Client, Path, Seen } from '../path.ts'
import { PRESET_NAMES } from '../routers.ts'
import type { PathContext } from './path-context.ts'
import { sessionClient } from './session-client.ts'

const MAX_WAIT_MS = 1_000
const MAX_STALE_MS = 60_000

const RETRY_AFTER_MS = 50
const MAX_RETRIES = 20

export function strategyPaths({ routers, scratch, target }: PathContext): Path[] {
  const { shared } = routers
  const path = (
    name: string,
    db: ToolDatabase,
    ladder: Ladder | undefined,
    options: Partial<Path> & { cached?: boolean } = {},
  ) => {
    const { cached, ...rest } = options
    return { name, ...rest, client: () => sessionClient(db.session(undefined, { ladder }), scratch, cached) }
  }

  const patientPath = (name: string, ladder: Ladder): Path => ({
    name,
    client: () => patient(sessionClient(shared.session(undefined, { ladder }), scratch)),
  })

  const replicas = target.nodes.filter(({ name }) => !routers.isPrimary(name))
  return [
    // `wait()` gives up at once if it expects the replica to be late. Without retries, that replica might never be tested.
    ...replicas.map(({ name }) => patientPath(`replica ${name}`, singleReplica(name, MAX_WAIT_MS))),
    path('rung replica', shared, [replica(), primary()]),
    path('rung wait', shared, [replica(), wait({ budgetMs: MAX_WAIT_MS }), primary()]),
    path('rung primary', shared, [primary()]),
    path('rung sticky', shared, [sticky({ maxShare: 1 }), replica(), primary()]),
    // The preset's write policy, which waits for a majority, with `quorum()` as the only rung.
    path('rung quorum', routers.of('quorum'), [quorum()]),
    path('rung sessionCache', shared, [replica(), sessionCache(), primary()], { cached: true }),
    path('rung stale', shared, [replica(), stale({ maxLagMs: MAX_STALE_MS })], { mayDegrade: true }),
    patientPath('rung notReady', [replica(), notReady({ retryAfterMs: RETRY_AFTER_MS })]),
    ...PRESET_NAMES.map(name => path(`preset ${name}`, routers.of(name), undefined, { cached: name === 'write-through-cache' })),
  ]
}

/** A client that repeats a read that no server could serve yet. */
function patient(client: Client): Client {
  const read = async (key: string, retries: number): Promise<Seen> => {
    try {
      return await client.read(key)
    } catch (error) {
      if (!(error instanceof NotReadyError || error instanceof NotServedError) || retries === 0) throw error
      await sleep(RETRY_AFTER_MS)
      return read(key, retries - 1)
    }
  }
  return { ...client, read: key => read(key, MAX_RETRIES) }
}
