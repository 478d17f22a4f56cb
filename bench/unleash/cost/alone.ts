/** What cannot be told apart within one process: a variant's memory, V8's other threads, and the primary's CPU. */
import { round } from '../../measure.mjs'
import { cpuUsOf, peakMb, runUsOf, watchAllChildren } from '../../proxy/processes.mjs'
import { Load } from '../load.ts'
import { REQUESTS_PER_DECK } from '../mix.ts'
import { REPLICA } from '../servers.ts'
import type { Variant } from '../setup.ts'
import { withYardstick } from '../yardstick.ts'
import { type Stage, withApplication } from './application.ts'
import type { Alone } from './result.ts'

const SEEDS = { warmUp: 1, settle: 2, measure: 3 }

export function measureAlone(stage: Stage, variant: Variant): Promise<Alone> {
  const { servers, sizes, rate } = stage
  const msPerRequest = (us: number) => round(us / 1_000 / sizes.alone.requests, 3)

  return withApplication(stage, [variant], async ({ pid, mixes, ask }) => {
    const mix = mixes[0]!
    await new Load(mix, sizes.alone.warmUp, SEEDS.warmUp).flatOut()
    await ask({ name: 'flush' })
    await new Load(mix, REQUESTS_PER_DECK, SEEDS.settle).atRate(rate)

    const load = new Load(mix, sizes.alone.requests, SEEDS.measure)
    const otherThreadsUs = () => cpuUsOf(pid) - runUsOf(pid)
    const [cpu, yardstickMs] = await withYardstick(servers.cluster.url(REPLICA), async () => {
      const beforeUs = otherThreadsUs()
      const primaryUs = watchAllChildren(servers.primary.postmasterPid)
      await load.atRate(rate)
      return { primaryMs: msPerRequest(primaryUs()), otherThreadsMs: msPerRequest(otherThreadsUs() - beforeUs) }
    })

    return { ...cpu, yardstickMs: round(yardstickMs, 3), peakMb: peakMb(pid), missed: load.missed, errors: load.errors }
  })
}
