import { expect } from 'vitest'
import { type Clock, systemClock } from '../../src/core/time/clock.ts'
import { until } from './database.ts'

interface Database {
  session(): { query(text: string): Promise<unknown> }
  status(): readonly { readonly ageMs: number }[]
}

/** `open` gives its pool a short idle time. `connections` lists that database's connections on the primary, the oldest first. */
export async function expectOwnConnectionsToEnd(
  open: (clock: Clock) => Promise<Database>,
  read: string,
  connections: () => Promise<readonly unknown[]>,
): Promise<void> {
  let stopsAt = Number.POSITIVE_INFINITY
  const now = (real = systemClock.now()) => Math.min(real, stopsAt) + Math.max(0, real - stopsAt) / 1_000
  const db = await open({ ...systemClock, now })
  await db.session().query(read)
  const before = await connections()
  // The clock almost stops before the longest `idleAfterMs`, so only the pool's idle time can bring the rest.
  stopsAt = systemClock.now() + 9_000
  await until(() => db.status().every(({ ageMs }) => ageMs > 0), 'the process rests')
  // The primary's last poll may still be under way. Its monitor has the oldest connection.
  await until(async () => !(await connections()).includes(before[0] ?? -1), 'the monitor has left')
  stopsAt = Number.POSITIVE_INFINITY
  // These reads would keep every connection open that the rest has left.
  const left = async () => {
    await db.session().query(read)
    return (await connections()).filter(id => before.includes(id))
  }
  await expect.poll(left).toEqual([])
}
