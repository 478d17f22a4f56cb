/** Runs rows of the comparison together, each on its plain pools and on Tidemark's. */
import { whilePaused } from '../../test/support/replicas.ts'
import { nameOf, type Row } from './row.ts'
import { PAUSED_REPLICA, type Servers } from './servers.ts'
import { Shop } from './shop.ts'
import { Workload } from './workload.ts'

export interface Comparison {
  /** The operations that each side has finished, in all rows. */
  readonly finished: { readonly plain: number; readonly Tidemark: number }
  /** A line for each side of a row that has not finished everything. If the plain side has not, the row proves nothing. */
  readonly failures: readonly string[]
}

/** All rows share one event loop, and each queued read has a timer. So at a larger scale, fewer rows run together. */
const ROWS_AT_ONCE = 30

export async function compare(servers: Servers, rows: readonly Row[], scale: number): Promise<Comparison> {
  const shops = rows.flatMap(row => [new Shop('plain', row, servers), new Shop('Tidemark', row, servers)])
  const atOnce = 2 * Math.ceil(ROWS_AT_ONCE / scale)
  for (let first = 0; first < shops.length; first += atOnce) await runTogether(servers, shops.slice(first, first + atOnce), scale)

  const finished = { plain: 0, Tidemark: 0 }
  for (const { kind, tally } of shops) finished[kind] += tally.finished

  const failed = shops.filter(({ tally }) => tally.problems.length > 0)
  return { finished, failures: failed.map(({ kind, row, tally }) => `${kind}, ${nameOf(row)}: ${tally.problems.join('; ')}`) }
}

async function runTogether(servers: Servers, shops: readonly Shop[], scale: number): Promise<void> {
  const run = (shop: Shop) => new Workload(shop, scale).run().catch(error => shop.tally.note(error.message))

  try {
    // In turn, because many logins at once could time out on a busy machine.
    for (const shop of shops) await shop.open()
    await whilePaused(servers.cluster, () => Promise.all(shops.map(run)), [PAUSED_REPLICA])
  } finally {
    await Promise.all(shops.map(shop => shop.tally.count('closing', shop.close())))
  }
}
