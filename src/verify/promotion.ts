import { setTimeout as sleep } from 'node:timers/promises'
import { primary } from '../core/routing/primary.ts'
import { replica } from '../modes/strategies/replica.ts'
import { wait } from '../modes/strategies/wait.ts'
import { VerifyError } from './errors.ts'
import type { Pace } from './pace.ts'
import type { Path } from './path.ts'
import { latestSessionsPath } from './paths/latest-paths.ts'
import type { PathContext } from './paths/path-context.ts'
import { sessionClient } from './paths/session-client.ts'
import { usersOf, type WorkloadContext } from './workload.ts'

const NOTICED_WITHIN_MS = 30_000
const POLL_MS = 20
const LAG_MS = 100
/** Reads with this ladder wait longer than the replicas lag, so that replicas serve them. */
const LADDER = [replica(), wait({ budgetMs: 5 * LAG_MS }), primary()]

export interface PromotionOptions extends PathContext {
  readonly failOver: () => Promise<void>
  /** Paths to test besides those of this file. */
  readonly paths: readonly Path[]
  readonly sessions: number
  readonly signal: AbortSignal
  /** Called when there is a primary again after the failover. Returns a limit for the rate and duration of further requests. */
  readonly paced: () => Pace
}

/**
 * Tests a failover:
 *
 * 1. The replicas lag, and users write.
 * 2. The primary crashes before the replicas have applied these writes. A replica is promoted.
 * 3. The users read the writes of step 1. Then they go on writing and reading.
 */
export async function runPromotion(options: PromotionOptions, context: WorkloadContext): Promise<void> {
  const { target, failOver, routers, sessions, signal, paced } = options
  const db = routers.shared
  const before = db.status().find(({ role }) => role === 'primary')?.node

  const path: Path = {
    name: 'after promotion',
    client: () => sessionClient(db.session(undefined, { ladder: LADDER }), context.scratch),
  }

  const delayReplicas = () => {
    const replicas = db.status().filter(({ role, usable }) => role === 'replica' && usable)
    return Promise.all(replicas.map(({ node }) => target.lag?.delay(node, LAG_MS)))
  }

  await delayReplicas()
  const users = [path, latestSessionsPath('latest, after promotion', options, LADDER), ...options.paths].flatMap(each =>
    usersOf(each, sessions, context),
  )

  await Promise.all(users.map(user => user.write()))
  await failOver()
  const deadline = performance.now() + NOTICED_WITHIN_MS
  while (!db.status().some(({ node, role, usable }) => node !== before && role === 'primary' && usable)) {
    signal.throwIfAborted()
    if (performance.now() > deadline)
      throw new VerifyError(`Tidemark had not found the new primary after ${NOTICED_WITHIN_MS} ms`)
    await sleep(POLL_MS)
    await db.wake()
  }

  await Promise.all(users.map(user => user.read()))
  await delayReplicas()
  const pace = paced()
  await Promise.all(users.map(user => user.run(pace)))
}
