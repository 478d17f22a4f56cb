/** Measures how much of the default's offload survives replication lag under Unleash. Linux only: it reads /proc. */
import { FULL_SPEED, LAGS_MS, lagTables, latenciesOf, logGrant, nameOf, PLAIN_POOL, shareBetween } from '../lag/report.mjs'
import { isChosen, round } from '../measure.mjs'
import { watchAllChildren } from '../proxy/processes.mjs'
import type { Deployment, DeploymentOptions } from './deployment.ts'
import { UNLEASH_VERSION } from './install.ts'
import { Load } from './load.ts'
import { DEFAULT, PLAIN } from './modes.ts'
import { prepare } from './prepare.ts'
import { queryOnce, REPLICA, type Servers, withServers } from './servers.ts'
import { installBuilds, machineOf, type Options, type Report } from './setup.ts'
import { type Stage, withFreshStart } from './turn.ts'
import { withYardstick } from './yardstick.ts'

/** Numbers of requests. Each measurement should outlast the 10 s after which Tidemark judges whether reading by table pays. */
const FULL = { warmUp: 1_000, settle: 100, paced: 800, fullSpeed: 1_500 }
const QUICK = { warmUp: 100, settle: 0, paced: 100, fullSpeed: 100 }
const SEEDS = { warmUp: 1, settle: 2, paced: 3, fullSpeed: 4 }
const WAIT_FOR_REPLICA = ["alter system set synchronous_standby_names = '*'", 'select pg_reload_conf()']

interface LagStage extends Omit<Stage, 'sizes'> {
  readonly sizes: typeof FULL
  readonly lagsMs: readonly number[]
}

interface LagOptions extends Options {
  readonly lagsMs?: readonly number[] | undefined
  readonly isSynchronous?: boolean | undefined
}

interface Variant extends DeploymentOptions {
  readonly name: string
  readonly isGranted: boolean
}

export async function run(options: LagOptions): Promise<Report> {
  const { quick, only, progress, rounds = 1, rate = 40, lagsMs = LAGS_MS, isSynchronous = false } = options
  const { build, other } = installBuilds(options)
  const plain: Variant = { name: PLAIN_POOL, mode: PLAIN, build, isGranted: false }
  const variants: Variant[] = [true, false].map(isGranted => ({
    name: nameOf(undefined, isGranted),
    mode: DEFAULT,
    build,
    isGranted,
  }))
  if (other !== undefined)
    variants.push({ name: other.version, mode: DEFAULT, build: other, baseline: other.version, isGranted: false })
  const chosen = variants.filter(({ name }) => isChosen(name, only))
  if (chosen.length === 0) throw new Error(`--only matches no row. The rows are: ${variants.map(({ name }) => name).join('; ')}`)

  const order = [plain]
  for (let turn = 0; turn < rounds; turn++) order.push(...(turn % 2 === 0 ? chosen : chosen.toReversed()), plain)

  progress('creating accounts and flags')
  return withServers(async servers => {
    const stage = { servers, accounts: await prepare(servers, build), sizes: quick ? QUICK : FULL, rate, lagsMs }
    if (isSynchronous) for (const text of WAIT_FOR_REPLICA) await queryOnce(servers.primary.adminUrl, text)

    const samples: object[] = []
    for (const [index, variant] of order.entries()) {
      progress(`turn ${index + 1} of ${order.length}: ${variant.name}`)
      samples.push(...(await takeTurn(stage, variant)))
    }
    const result = { machine: await machineOf(servers), unleash: UNLEASH_VERSION, sizes: stage.sizes, isSynchronous, samples }
    return { result, table: lagTables('Unleash', samples) }
  })
}

async function takeTurn(stage: LagStage, variant: Variant): Promise<object[]> {
  const { servers, sizes, rate, lagsMs } = stage
  await queryOnce(servers.primary.adminUrl, logGrant('app', variant.isGranted))

  return withFreshStart(stage, variant, async (deployment, mix) => {
    await new Load(mix, sizes.warmUp, SEEDS.warmUp).flatOut()
    await deployment.flush()

    const samples: object[] = []
    for (const lagMs of variant.mode === PLAIN ? [undefined] : lagsMs) {
      await servers.cluster.lag(REPLICA, lagMs ?? 0)
      await new Load(mix, sizes.settle, SEEDS.settle).atRate(rate)
      const paced = await measure(servers, deployment, () => new Load(mix, sizes.paced, SEEDS.paced).atRate(rate))
      const flatOut = await measure(servers, deployment, () => new Load(mix, sizes.fullSpeed, SEEDS.fullSpeed).flatOut())
      const row = { name: variant.name, lagMs }
      samples.push({ ...row, load: `${rate} requests/s`, ...paced }, { ...row, load: FULL_SPEED, ...flatOut })
    }
    return samples
  })
}

async function measure({ cluster, primary }: Servers, deployment: Deployment, work: () => Promise<Load>): Promise<object> {
  const before = await deployment.reads()
  const [{ load, primaryUs, seconds }, yardstickMs] = await withYardstick(cluster.url(REPLICA), async () => {
    const [usSince, begunAt] = [watchAllChildren(primary.postmasterPid), performance.now()]
    return { load: await work(), primaryUs: usSince(), seconds: (performance.now() - begunAt) / 1_000 }
  })

  const timesMs = Object.values(load.latenciesMs).flat()
  return {
    primaryCost: round(primaryUs / timesMs.length / yardstickMs, 1),
    yardstickMs: round(yardstickMs, 3),
    replicaShare: shareBetween(before, await deployment.reads()),
    ...latenciesOf(timesMs),
    perSecond: Math.round(timesMs.length / seconds),
    checked: load.checked,
    missed: load.missed,
    errors: load.errors.length,
  }
}
