/** Tests whether users see their own writes when several regions take writes. Starts its own servers for the test. */

import type { Cluster, Regions } from '../../testing/index.ts'
import { withCleanUp } from '../clean-up.ts'
import { despiteConflicts } from '../despite-conflicts.ts'
import { postgres } from '../engines/postgres.ts'
import { runLagSchedule } from '../lag-schedule.ts'
import { RawNodes } from '../raw-nodes.ts'
import { Recorder } from '../recorder.ts'
import { type RegionsReport, reportOf, type VerifyReport } from '../report.ts'
import { runUsers } from '../run-users.ts'
import type { LagControl } from '../targets/target.ts'
import type { VerifyOptions } from '../verify.ts'
import { Applications } from './applications.ts'
import { FOLLOWERS, nearestReplicaPath, roamingPaths } from './roaming-paths.ts'
import { startWorld } from './start-world.ts'
import { collectEnding, type Ending, VERSIONS_SQL } from './versions.ts'

const EQUAL_WITHIN_MS = 10_000
const PROGRESS_MS = 250

/** Starts the regions, runs the verification and stops everything. Throws the errors of `verify` and of `startRegions`. */
export async function verifyRegions(options: VerifyOptions): Promise<VerifyReport> {
  const { durationMs, signal, onWarning } = options
  const regions = await startWorld(signal)
  const replicas = regions.names.flatMap(region => regions.cluster(region).replicas.map(node => `${region} ${node}`))
  return withCleanUp(
    async () => {
      const applications = await Applications.open(regions)
      return withCleanUp(
        () =>
          runRegions(applications, { ...options, disturb: until => runLagSchedule(lagOf(regions), replicas, durationMs, until) }),
        () => applications.close(),
        onWarning,
      )
    },
    () => regions.close(),
    onWarning,
  )
}

export interface RegionsRun extends VerifyOptions {
  /** Disturbs the servers until its signal aborts, for example by lag. When it resolves, they must work again. */
  readonly disturb: (until: AbortSignal) => Promise<void>
}

/**
 * Runs users on all paths, and checks their recorded reads and writes. Afterwards, waits until all regions have the
 * same rows.
 */
export async function runRegions(applications: Applications, options: RegionsRun): Promise<VerifyReport> {
  const { durationMs, onProgress, onWarning } = options
  const raw = await RawNodes.open(applications.nodes, postgres, 'tidemark verify')
  const startedAt = performance.now()
  const recorders = { fenced: new Recorder(), control: new Recorder() }
  const reportProgress = () => onProgress({ elapsedMs: performance.now() - startedAt, durationMs, reads: recorders.fenced.reads })
  const progress = setInterval(reportProgress, PROGRESS_MS)

  const run = async () => {
    const users = await runUsers({
      ...options,
      paths: { fenced: roamingPaths(applications), control: [nearestReplicaPath(applications, raw)] },
      recorders,
      context: { scratch: VERSIONS_SQL, raw, isPrimary: applications.isPrimary, severalRegions: true },
    })
    const ending = await collectEnding(applications.regions, EQUAL_WITHIN_MS)
    // A loss that has not been told yet must be told now.
    await Promise.all(users.map(user => user.read()))
    const seconds = (performance.now() - startedAt) / 1_000
    const report = await reportOf({ ...recorders, ...ending, skipped: [], seconds, lag: 'injected' })
    return { ...report, regions: regionsReport(applications.regions, report, ending) }
  }

  return withCleanUp(
    run,
    async () => {
      clearInterval(progress)
      await raw.close()
    },
    onWarning,
  )
}

function regionsReport({ names }: Regions, { paths }: VerifyReport, { equalAfterMs }: Ending): RegionsReport {
  const { reads, elsewhere } = paths.find(({ path }) => path === FOLLOWERS)!
  return {
    names,
    followers: { reads, local: reads - elsewhere },
    equalAfterMs: equalAfterMs === undefined ? null : Math.round(equalAfterMs),
  }
}

function lagOf(regions: Regions): LagControl {
  const on = (name: string, change: (cluster: Cluster, node: string) => Promise<void>) => {
    const [region = '', node = ''] = name.split(' ')
    return despiteConflicts(() => change(regions.cluster(region), node))
  }
  return {
    delay: (name, ms) => on(name, (cluster, node) => cluster.lag(node, ms)),
    pause: name => on(name, (cluster, node) => cluster.pause(node)),
    resume: name => on(name, (cluster, node) => cluster.resume(node)),
  }
}
