/** Travelling users in three regions, while faults hit the regions and the network between them. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Regions } from '../../../src/testing/index.ts'
import { Applications } from '../../../src/verify/regions/applications.ts'
import { startWorld } from '../../../src/verify/regions/start-world.ts'
import { runRegions } from '../../../src/verify/regions/verify-regions.ts'
import type { VerifyOptions, VerifyReport } from '../../../src/verify/verify.ts'
import { dealRounds, playRound } from '../deal-rounds.ts'
import { BEGIN, REGION_FAULTS, type RegionFault, RULES, type World } from './faults.ts'

export interface RegionsChaosOptions extends Omit<VerifyOptions, 'rate' | 'sessions' | 'onProgress'> {
  readonly seed: number
  readonly faults?: readonly RegionFault[]
  onProgress(progress: { readonly elapsedMs: number; readonly reads: number; readonly doing: string }): void
}

export interface RegionsChaosReport extends VerifyReport {
  readonly faults: Readonly<Record<string, number>>
  /** After each round of faults, the regions received each other's writes again. The longest time that this took. */
  readonly slowestRecoveryMs: number
}

const RATE = 50
const SESSIONS = 3
const QUIET_MS = 1_000
const RECOVERY_TIMEOUT_MS = 60_000
const SETTINGS = { idle_in_transaction_session_timeout: '5s', tcp_user_timeout: '5s' }

/** Runs one test, and stops everything. Rejects if the regions do not recover after a round. */
export async function runRegionsChaos(options: RegionsChaosOptions): Promise<RegionsChaosReport> {
  const regions = await startWorld(options.signal, SETTINGS)
  try {
    const applications = await Applications.open(regions, region => ({
      // Some applications get losses as errors, the others in outcomes.
      lostWrites: region === 'us' ? 'error' : 'reissue',
      pollTimeoutMs: 2_000,
      connectTimeoutMs: 3_000,
      pool: { max: 10, query_timeout: 5_000 },
    }))
    try {
      return await run({ regions, applications }, options)
    } finally {
      await applications.close()
    }
  } finally {
    await regions.close()
  }
}

async function run(world: World, options: RegionsChaosOptions): Promise<RegionsChaosReport> {
  const { seed, faults: kinds = REGION_FAULTS, onProgress } = options
  const counted = Object.fromEntries(kinds.map(kind => [kind, 0]))
  const rounds = dealRounds(seed, kinds, RULES)
  let doing = 'quiet'
  let slowestRecoveryMs = 0
  const disturb = async (until: AbortSignal) => {
    while (!until.aborted) {
      const round = rounds.next().value
      doing = round.map(({ kind, target }) => `${kind} ${target.join('–')}`).join(', ')
      await playRound(round, async plan => {
        const end = await BEGIN[plan.kind](world, plan)
        counted[plan.kind]!++
        return end
      })
      doing = 'until all regions have caught up'
      slowestRecoveryMs = Math.max(slowestRecoveryMs, await recoveryOf(world.regions))
      doing = 'quiet'
      await sleep(QUIET_MS)
    }
  }
  const report = await runRegions(world.applications, {
    ...options,
    rate: RATE,
    sessions: SESSIONS,
    disturb,
    onProgress: ({ elapsedMs, reads }) => onProgress({ elapsedMs, reads, doing }),
  })
  return { ...report, faults: counted, slowestRecoveryMs: Math.round(slowestRecoveryMs) }
}

async function recoveryOf(regions: Regions): Promise<number> {
  const startedAt = performance.now()
  await regions.caughtUp({ timeoutMs: RECOVERY_TIMEOUT_MS })
  return performance.now() - startedAt
}
