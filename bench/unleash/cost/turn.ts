/** One turn of a running process: a deck of requests, and what it has cost. */
import { round } from '../../measure.mjs'
import { cpuUsOf, runTimes, runUsOf } from '../../proxy/processes.mjs'
import { watchBusy } from '../../saturation.mjs'
import type { Deployment } from '../deployment.js'
import { Load } from '../load.js'
import { type Mix, REQUESTS_PER_DECK } from '../mix.js'
import type { Servers } from '../servers.js'
import type { Sample } from './result.js'

export interface Application {
  readonly servers: Servers
  readonly deployment: Deployment
  readonly mix: Mix
}

export async function takeTurn(application: Application, rate: number, seed: number): Promise<Sample> {
  const { servers, deployment, mix } = application
  const { appPid } = deployment
  const load = new Load(mix, REQUESTS_PER_DECK, seed)
  const before = { reads: await deployment.reads(), appUs: cpuUsOf(appPid), mainThreadUs: runUsOf(appPid) }
  const primaryUs = watchBackends(servers)
  const busy = watchBusy()

  await load.atRate(rate)

  const measured = {
    appCpu: Math.round((cpuUsOf(appPid) - before.appUs) / 1_000),
    mainThreadCpu: Math.round((runUsOf(appPid) - before.mainThreadUs) / 1_000),
    busy: busy(),
    primaryCpu: Math.round((await primaryUs()) / 1_000),
  }
  const { total, onReplica } = await deployment.reads()
  return {
    ...measured,
    reads: { total: total - before.reads.total, onReplica: onReplica - before.reads.onReplica },
    readsMs: load.latenciesMs.browser.map(ms => round(ms, 1)),
    writesMs: load.latenciesMs.write.map(ms => round(ms, 1)),
    missed: load.missed,
    errors: load.errors,
  }
}

/** Counts only the connections to this application's database, because the other applications go on polling the primary. */
function watchBackends({ cluster, primary }: Servers): () => Promise<number> {
  const database = new URL(primary.url).pathname.slice(1)
  const backends = `select pid::text from pg_stat_activity where datname = '${database}' and backend_type = 'client backend'`
  const before = runTimes(primary.postmasterPid)

  return async () => {
    const after = runTimes(primary.postmasterPid)
    const rows = await cluster.query<{ pid: string }>('primary', backends)
    return rows.reduce((us, { pid }) => us + (after.get(pid) ?? 0) - (before.get(pid) ?? 0), 0)
  }
}
