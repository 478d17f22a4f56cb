/** What a variant's polling costs while it serves no request. Its turns cannot show that, because it also polls in the others'. */
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { median, round } from '../../measure.mjs'
import { runUsOf } from '../../proxy/processes.mjs'
import type { Application, Stage } from './application.ts'

/** The positions must move as they do under traffic, where every second request touches its login. */
const WRITES_PER_REQUEST = 0.5
const WRITE = 'update unleash_session set expired = expired where sid = (select min(sid) from unleash_session)'

/** Returns the main thread's CPU in milliseconds per second, while only this variant polls. Unleash's jobs stay off afterwards. */
export async function measureIdle({ servers, sizes, rate }: Stage, { pid, ask }: Application, variant: number): Promise<number> {
  await ask({ name: 'only poll', variant })

  const writer = new pg.Client(servers.primary.url)
  await writer.connect()
  try {
    const samples: number[] = []
    while (samples.length < sizes.seconds.idle) {
      const before = { cpuUs: runUsOf(pid), at: performance.now() }
      await writeForOneSecond(writer, Math.ceil(rate * WRITES_PER_REQUEST))
      samples.push((runUsOf(pid) - before.cpuUs) / (performance.now() - before.at))
    }

    // V8 collects the turns' garbage at some moment of the idle time. The median leaves that out.
    return round(median(samples), 2)
  } finally {
    await writer.end()
  }
}

async function writeForOneSecond(writer: pg.Client, writes: number): Promise<void> {
  for (let done = 0; done < writes; done++) await Promise.all([writer.query(WRITE), sleep(1_000 / writes)])
}
