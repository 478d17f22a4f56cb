/** The variants' turns within one process. In a round, each variant serves the same deck of requests, in random order. */
import { median, round } from '../../measure.mjs'
import { shuffled } from '../../overhead/turns.ts'
import { runUsOf } from '../../proxy/processes.mjs'
import { watchBusy } from '../../saturation.mjs'
import { Load } from '../load.ts'
import { REQUESTS_PER_DECK } from '../mix.ts'
import type { Application, Stage } from './application.ts'
import type { Pace, Turn } from './result.ts'

const PACE_NAMES: Readonly<Record<Pace, string>> = { moderate: 'moderate rate', full: 'full speed' }

export async function warmUp({ sizes, progress }: Stage, { mixes, ask }: Application): Promise<void> {
  for (let sent = REQUESTS_PER_DECK; sent <= sizes.warmUp; sent += REQUESTS_PER_DECK) {
    progress(`warming up: ${sent} of ${sizes.warmUp} requests per variant`)
    for (const [variant, mix] of mixes.entries()) {
      await ask({ name: 'use', variant })
      await new Load(mix, REQUESTS_PER_DECK, sent).flatOut()
      await ask({ name: 'flush' })
    }
  }
}

/** Returns each variant's turns. It adds rounds until it has both the least number of rounds and the pace's duration. */
export async function takeRounds(stage: Stage, application: Application, pace: Pace): Promise<Turn[][]> {
  const { minRounds, seconds } = stage.sizes
  const turns = application.mixes.map((): Turn[] => [])
  const endsAt = performance.now() + seconds[pace] * 1_000

  // After a change of pace, the replica and the routing need a moment to settle.
  await takeTurn(stage, application, { pace, variant: 0, seed: 1 })

  for (let seed = 1; seed <= minRounds || performance.now() < endsAt; seed++) {
    stage.progress(`${PACE_NAMES[pace]}: round ${seed}`)
    for (const [variant, own] of shuffled([...turns.entries()])) {
      own.push(await takeTurn(stage, application, { pace, variant, seed }))
    }
  }
  return turns
}

interface TurnOptions {
  readonly pace: Pace
  readonly variant: number
  readonly seed: number
}

async function takeTurn({ rate }: Stage, { pid, mixes, ask }: Application, { pace, variant, seed }: TurnOptions): Promise<Turn> {
  const load = new Load(mixes[variant]!, REQUESTS_PER_DECK, seed)
  const before = { reads: await ask({ name: 'use', variant }), cpuUs: runUsOf(pid), at: performance.now() }
  const busy = watchBusy()

  await (pace === 'full' ? load.flatOut() : load.atRate(rate))

  const measured = {
    cpuMs: round((runUsOf(pid) - before.cpuUs) / 1_000, 1),
    seconds: round((performance.now() - before.at) / 1_000, 3),
    busy: busy(),
  }
  const { total, onReplica } = await ask({ name: 'count' })
  return {
    ...measured,
    reads: { total: total - before.reads.total, onReplica: onReplica - before.reads.onReplica },
    readMs: round(median(load.latenciesMs.browser), 1),
    writeMs: round(median(load.latenciesMs.write), 1),
    missed: load.missed,
    errors: load.errors,
  }
}
