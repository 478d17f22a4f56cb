import type { Tidemark } from '../../src/engines/mysql/index.ts'
import { until } from '../support/database.ts'
import { partsOf } from '../support/inside.ts'

/** Waits until the process has judged every server that answers by its present state. Facts are cached for 250 ms. */
export async function untilPolled(db: Tidemark): Promise<void> {
  const since = performance.now() + 300
  for (let round = 0; round < 2; round++) {
    const after = Math.max(since, performance.now())
    const isPolled = async () => {
      await db.wake()
      return partsOf(db).core.cluster.nodes.every(({ health }) => !health.reachable || health.observedAt > after)
    }
    await until(isPolled, 'every server was polled again')
  }
}
