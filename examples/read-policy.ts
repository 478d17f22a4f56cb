// A ladder decides where a read may go, and whether it may return old data. Tidemark tries its rungs in order.
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { type Events, type Ladder, NotReadyError, notReady, primary, replica, stale, wait } from 'tidemark'
import { type TidemarkConfig, tidemark } from 'tidemark/postgres'

/** Waits for a replica longer than the default ladder, to keep load off the primary. */
const patient: Ladder = [replica(), wait({ budgetMs: 2_000 }), primary({ maxInFlight: 8 })]

/** Prefers a feed without the newest photos to a slow feed, but limits its age. */
const tolerant: Ladder = [replica(), stale({ maxLagMs: 60_000 }), primary()]

/** Never uses the primary. The caller is asked to try again later. */
const replicasOnly: Ladder = [replica(), wait({ budgetMs: 20 }), notReady({ retryAfterMs: 500 })]

/** Waits for a replica without a limit, so the caller must set a deadline. */
const endless: Ladder = [replica(), wait({ budgetMs: 3_600_000 })]

export async function run(config: TidemarkConfig, deadlineMs = 50): Promise<string[]> {
  const report: string[] = []
  const onRead = (message: unknown) => {
    const { rung, guarantee } = message as Events['tidemark:read']
    report.push(`served by ${rung}: ${guarantee}`)
  }
  subscribe('tidemark:read', onRead)
  const db = await tidemark({ ...config, guarantee: 'read-your-writes', ladder: patient })
  try {
    const session = db.session()
    await session.query("insert into photos (author, caption) values ('ada', 'new')")
    const count = 'select count(*) from photos'

    await session.query(count)
    await session.query(count, [], { ladder: tolerant })
    try {
      await session.query(count, [], { ladder: replicasOnly })
    } catch (error) {
      if (!(error instanceof NotReadyError)) throw error
      report.push(`not ready: again in ${error.retryAfterMs} ms`)
    }
    try {
      // You can also pass the request's own signal. Then the read ends when the client disconnects.
      await session.query(count, [], { ladder: endless, signal: AbortSignal.timeout(deadlineMs) })
    } catch (error) {
      if (!(error instanceof DOMException && error.name === 'TimeoutError')) throw error
      report.push(`given up after ${deadlineMs} ms`)
    }
    return report
  } finally {
    await db.close()
    unsubscribe('tidemark:read', onRead)
  }
}

if (process.argv[1] === import.meta.filename) {
  const { PRIMARY_URL, REPLICA_URL, TIDEMARK_SECRET } = process.env
  const report = await run({ primary: PRIMARY_URL!, replicas: [REPLICA_URL!], secret: TIDEMARK_SECRET })
  console.log(report.join('\n'))
}
