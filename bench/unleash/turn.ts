/** One mode's turn: new processes, a warmup, and a measurement at each lag. */
import { round } from '../measure.mjs'
import { cpuUsOf, watchAllChildren } from '../proxy/processes.mjs'
import { watchBusy } from '../saturation.mjs'
import { type Deployment, type DeploymentOptions, withDeployment } from './deployment.ts'
import { Load } from './load.ts'
import { Mix } from './mix.ts'
import type { Accounts } from './prepare.ts'
import { LAGS_MS, type Phase, type Sample, type Sizes } from './result.ts'
import { PATIENTLY, queryOnce, REPLICA, type Servers } from './servers.ts'
import { withYardstick } from './yardstick.ts'

const SEEDS = { warmUp: 1, settle: 2, low: 3, spike: 4, minimal: 5 }
const FLAG_STATES = "select feature_name, enabled from feature_environments where environment = 'production'"

export interface Stage {
  readonly servers: Servers
  readonly accounts: Accounts
  readonly sizes: Sizes
  readonly rate: number
}

/** Runs `work` on a new deployment at low lag. */
export async function withFreshStart<T>(
  { servers, accounts }: Pick<Stage, 'servers' | 'accounts'>,
  options: DeploymentOptions,
  work: (deployment: Deployment, mix: Mix) => Promise<T>,
): Promise<T> {
  await tidyUp(servers)
  const flags = await flagStates(servers)
  return withDeployment(servers, options, deployment => work(deployment, new Mix(deployment.port, accounts, flags)))
}

/** Returns to low lag, and removes the dead rows and dirty pages of earlier turns. */
export async function tidyUp({ cluster, primary }: Servers): Promise<void> {
  await cluster.lag(REPLICA, LAGS_MS.low)
  for (const text of ['vacuum', 'checkpoint']) await queryOnce(primary.adminUrl, text)
  await cluster.caughtUp(undefined, PATIENTLY)
}

export async function flagStates({ primary }: Servers): Promise<Map<string, boolean>> {
  const flags = await queryOnce(primary.url, FLAG_STATES)
  return new Map(flags.map(row => [row.feature_name, row.enabled]))
}

export function takeTurn(stage: Stage, options: DeploymentOptions): Promise<Record<Phase, Sample>> {
  return withFreshStart(stage, options, async (deployment, mix) => {
    await new Load(mix, stage.sizes.warmUp, SEEDS.warmUp).flatOut()
    await deployment.flush()

    const minimal = await measurePhase(stage, deployment, mix, 'minimal')
    const low = await measurePhase(stage, deployment, mix, 'low')
    return { minimal, low, spike: await measurePhase(stage, deployment, mix, 'spike') }
  })
}

/** Missed writes and errors also count while the load settles, because a spike's onset is the likeliest time for them. */
async function measurePhase({ servers, sizes, rate }: Stage, deployment: Deployment, mix: Mix, phase: Phase): Promise<Sample> {
  await servers.cluster.lag(REPLICA, LAGS_MS[phase])
  const settling = await new Load(mix, sizes.settle, SEEDS.settle).atRate(rate)

  const load = new Load(mix, sizes[phase], SEEDS[phase])
  const before = await deployment.reads()
  const [cpu, yardstickMs] = await withYardstick(servers.cluster.url(REPLICA), async () => {
    const cpuSince = watchCpu(servers, deployment, sizes[phase] / rate)
    await load.atRate(rate)
    return cpuSince()
  })
  const after = await deployment.reads()

  return {
    ...cpu,
    yardstickMs: round(yardstickMs, 3),
    replicaShare: round((after.onReplica - before.onReplica) / Math.max(1, after.total - before.total), 3),
    checked: settling.checked + load.checked,
    missed: settling.missed + load.missed,
    errors: [...settling.errors, ...load.errors],
  }
}

/** `seconds` is the planned duration, so that a mode that finishes late does not look cheaper. */
function watchCpu({ primary }: Servers, { appPid, proxyPid }: Deployment, seconds: number) {
  const proxyUs = () => (proxyPid === undefined ? 0 : cpuUsOf(proxyPid))
  const before = { appUs: cpuUsOf(appPid), proxyUs: proxyUs() }
  const primaryUs = watchAllChildren(primary.postmasterPid)
  const busy = watchBusy(proxyPid)

  const msPerSecond = (us: number) => round(us / 1_000 / seconds, 1)
  return () => ({
    primaryCpu: msPerSecond(primaryUs()),
    appCpu: msPerSecond(cpuUsOf(appPid) - before.appUs),
    proxyCpu: msPerSecond(proxyUs() - before.proxyUs),
    busy: busy(),
  })
}
