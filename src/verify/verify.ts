/**
 * Tests on a cluster whether users always see their own writes. Users write and immediately read back, while the
 * replicas lag. They reach their data on many paths, for example by `db.pool` or over HTTP. Then a checker looks for
 * missing writes in the recorded operations. It does not know how Tidemark chose the servers.
 */
import { ConfigurationError } from '../core/support/errors.ts'
import { withCleanUp } from './clean-up.ts'
import { runLagSchedule } from './lag-schedule.ts'
import { Pace } from './pace.ts'
import type { Path } from './path.ts'
import { balancedPath } from './paths/balanced-path.ts'
import { commitWaitPaths } from './paths/commit-wait-paths.ts'
import { controlPaths } from './paths/control-paths.ts'
import { HttpApplication } from './paths/http-paths.ts'
import { latestPaths } from './paths/latest-paths.ts'
import type { PathContext } from './paths/path-context.ts'
import { Proxies } from './paths/proxy-paths.ts'
import { sessionPaths } from './paths/session-paths.ts'
import { strategyPaths } from './paths/strategy-paths.ts'
import { runPromotion } from './promotion.ts'
import { RawNodes } from './raw-nodes.ts'
import { MAX_OPERATIONS, Recorder } from './recorder.ts'
import { reportOf, type SkippedPath, type VerifyReport } from './report.ts'
import { Routers } from './routers.ts'
import { type Paths as RunPaths, runUsers, sharedSignal } from './run-users.ts'
import { Scratch } from './scratch.ts'
import type { Target } from './targets/target.ts'

export type { VerifyReport } from './report.ts'

export interface VerifyOptions {
  /** How long users write and read. If the run has a failover, the last tenth of this time comes after it. */
  readonly durationMs: number
  /** The most writes a second, of all users together. Four reads follow each write. */
  readonly rate: number
  /** The number of concurrent users on each path (a path is one way from an application to its data). */
  readonly sessions: number
  /** Whether to create the run's table although a publication would include it. Default false. */
  readonly allowPublished?: boolean
  readonly signal: AbortSignal
  readonly onProgress: (progress: Progress) => void
  /** Called with warnings, for example about a failed clean-up, or a schema that an earlier run left. */
  readonly onWarning: (message: string) => void
}

export interface Progress {
  readonly elapsedMs: number
  readonly durationMs: number
  readonly reads: number
}

const APPLICATION_NAME = 'tidemark verify'
const PROGRESS_MS = 250
const PROMOTION_SHARE = 0.1

/**
 * Runs the verification and returns its report. Rejects with the signal's reason if it aborts, with `VerifyError` if
 * a run is not possible, and with the driver's errors. In each case it first drops the schema or table that it created. It
 * does not close `target`.
 */
export async function verify(target: Target, options: VerifyOptions): Promise<VerifyReport> {
  const { signal, onWarning } = options
  const raw = await RawNodes.open(target.nodes, target.engine, APPLICATION_NAME)
  const scratch = new Scratch(raw)

  const onSchema = async () => {
    for (const warning of await scratch.leftOvers()) onWarning(warning)
    if (!options.allowPublished) await scratch.refuseIfPublished()
    await scratch.create(signal)
    const routers = await Routers.open(target, APPLICATION_NAME)
    return withCleanUp(
      () => withApplication({ target, routers, scratch, raw }, options),
      () => routers.close(),
      onWarning,
    )
  }

  return withCleanUp(
    () => withCleanUp(onSchema, () => scratch.drop(), onWarning),
    () => raw.close(),
    onWarning,
  )
}

async function withApplication(context: PathContext, options: VerifyOptions): Promise<VerifyReport> {
  const application = await HttpApplication.listen(context.routers.shared, context.scratch)
  const proxies = context.target.engine.name === 'postgres' ? [new Proxies(context), new Proxies(context, 'commit-wait')] : []
  return withCleanUp(
    async () => run(context, await pathsOf(context, application, proxies), options),
    async () => void (await Promise.all([application.close(), ...proxies.map(each => each.close())])),
    options.onWarning,
  )
}

interface Paths extends RunPaths {
  readonly skipped: readonly SkippedPath[]
  /** More paths for the time of the failover. */
  readonly promoted: readonly Path[]
}

async function pathsOf(context: PathContext, application: HttpApplication, proxies: readonly Proxies[]): Promise<Paths> {
  const balanced = await balancedPath(context)
  const skipped: SkippedPath[] = []
  if (balanced === undefined) skipped.push({ path: 'balanced address', reason: 'no --balanced URL was given' })
  if (context.target.failOver === undefined) {
    skipped.push({
      path: 'after promotion',
      reason: 'verify never promotes a server of your cluster. Use --embedded to test a failover',
    })
  }

  const commitWait = await commitWaitPaths(context)
  const others = [
    ...(await sessionPaths(context)),
    ...application.paths,
    ...(await latestPaths(context)),
    commitWait('commit wait'),
  ]

  const fenced = [...strategyPaths(context), ...others, ...(balanced === undefined ? [] : [balanced])]
  const promoted = [commitWait('commit wait, after promotion')]
  try {
    for (const each of proxies) await each.start()
    const [latest, waiting] = proxies
    if (latest && waiting) fenced.push(latest.path('two proxies'), waiting.path('two proxies, commit wait'))
    if (latest) promoted.push(latest.path('two proxies, after promotion'))
  } catch (error) {
    // The proxy refuses some URLs that the pool takes, such as one for another machine without a password.
    if (!(error instanceof ConfigurationError)) throw error
    skipped.push({ path: 'two proxies', reason: error.message })
  }

  return { fenced, control: controlPaths(context), skipped, promoted }
}

async function run(
  context: PathContext,
  { fenced, control, skipped, promoted }: Paths,
  options: VerifyOptions,
): Promise<VerifyReport> {
  const { durationMs } = options
  const startedAt = performance.now()
  const { target, routers, scratch, raw } = context
  const workload = { scratch, raw, isPrimary: (node: string) => routers.isPrimary(node) }
  const recorders = { fenced: new Recorder(), control: new Recorder() }

  const progress = setInterval(
    () => options.onProgress({ elapsedMs: performance.now() - startedAt, durationMs, reads: recorders.fenced.reads }),
    PROGRESS_MS,
  )

  try {
    const { failOver, lag, nodes } = target
    const replicas = nodes.map(({ name }) => name).filter(name => !routers.isPrimary(name))
    const promotionMs = failOver === undefined ? 0 : durationMs * PROMOTION_SHARE
    const laggingMs = durationMs - promotionMs
    await runUsers({
      ...options,
      paths: { fenced, control },
      recorders,
      context: workload,
      durationMs: laggingMs,
      disturb: lag && (until => runLagSchedule(lag, replicas, laggingMs, until)),
    })
    // Read before the failover: it may lose writes of users who never read again, and the checker must not count those as
    // missing.
    let { finals, versions } = await scratch.everything()
    if (failOver !== undefined) {
      const { rate, sessions } = options
      const signal = sharedSignal(options.signal)
      const paced = () => new Pace(rate, promotionMs, signal)
      const after = { ...workload, recorder: recorders.fenced }
      await runPromotion({ ...context, failOver, sessions, signal, paced, paths: promoted }, after)
      const atEnd = await scratch.everything()
      versions = [...versions, ...atEnd.versions.filter(({ key }) => !finals.has(key))]
      finals = new Map([...atEnd.finals, ...finals])
    }
    if (recorders.fenced.full) options.onWarning(`the run ended early: a history is limited to ${MAX_OPERATIONS} operations`)
    const seconds = (performance.now() - startedAt) / 1_000
    return reportOf({ ...recorders, finals, versions, skipped, seconds, lag: lag === undefined ? 'found' : 'injected' })
  } finally {
    clearInterval(progress)
  }
}
