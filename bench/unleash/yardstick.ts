/** A virtual machine's speed drifts from minute to minute. The CPU time of one fixed query shows by how much. */
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { runUsOf } from '../proxy/processes.mjs'

const QUERY = "select count(*) from information_schema.columns where table_name = 'pg_class'"
const EVERY_MS = 150

/** Repeats the query on this server while `work` runs. Resolves to the work's result, and the CPU time per query. */
export async function withYardstick<T>(url: string, work: () => Promise<T>): Promise<[result: T, yardstickMs: number]> {
  const client = new pg.Client(url)
  await client.connect()
  try {
    const { pid } = (await client.query('select pg_backend_pid() as pid')).rows[0]
    // The first run fills the connection's caches.
    await client.query(QUERY)

    let isWorking = true
    const repeat = async () => {
      const beforeUs = runUsOf(pid)
      let queries = 0
      for (; isWorking; queries++) await Promise.all([client.query(QUERY), sleep(EVERY_MS)])
      return (runUsOf(pid) - beforeUs) / queries / 1_000
    }
    const working = work().finally(() => {
      isWorking = false
    })
    return await Promise.all([working, repeat()])
  } finally {
    await client.end()
  }
}
