/** With commit wait, code that may write sees a commit that the replica lacks. Another program's stands for one that is still held. */
import { expect, onTestFinished, test } from 'vitest'
import { replica, stale } from '../../src/index.ts'
import { until } from '../support/until.ts'
import { DRIVERS } from './table/drivers.ts'
import { type Caller, type Cell, describeRule, type Exception, newId, REPLICA, Table } from './table/index.ts'
import { PATHS } from './table/paths.ts'

const POST = { method: 'POST' }

const except: Exception = ({ mode, path }) => {
  if (path === 'proxy') return 'it knows neither methods nor jobs'
  return mode !== 'commit wait' && 'other rules cover it'
}

describeRule('with commit wait, a check before a write sees every commit', {}, servers => {
  /** Runs `work` on the cell's path, wherever the caller is. */
  async function call<T>({ path, mode, application }: Cell, work: (caller: Caller) => Promise<T>): Promise<T> {
    const caller: Caller = await PATHS[path].open({ application, mode, user: { token: '' }, driver: DRIVERS[servers.engine] })
    return work(caller).finally(() => caller.end?.())
  }

  test('in a request that may write and in a job, even if the ladder allows stale reads', async () => {
    const options = { commitWaitMs: 10_000, ladder: [replica({ maxLagMs: 600_000 }), stale({ maxLagMs: 600_000 })] }
    await using table = await Table.open(servers, { except, isComplete: true, options })
    onTestFinished(() => servers.cluster.resume(REPLICA))

    await table.each(async (cell, together) => {
      const { db } = cell.application
      await cell.untilOnReplica()
      const id = await together(async () => {
        await servers.cluster.pause(REPLICA)
        const id = newId()
        await servers.cluster.query('primary', `INSERT INTO notes VALUES (${id})`)
        return id
      })
      const count = async ({ read }: Caller) => (await read(`SELECT id FROM notes WHERE id = ${id}`)).length
      const isMissed = async (read: () => Promise<number>) => (await read()) === 0

      expect(await cell.request(count, POST)).toBe(1)
      // On this path, a job opens a session of its own, and so opts in.
      if (cell.path !== 'session.query') {
        expect(await call(cell, count)).toBe(1)
        expect(await db.background.run(() => call(cell, count))).toBe(1)
      }
      expect(await db.withOptions({ scope: [] }, () => call(cell, count))).toBe(1)

      const optedIn = (caller: Caller) => db.withOptions({ guarantee: 'read-your-writes' }, () => count(caller))
      await until(() => isMissed(() => cell.request(count)), 'the replica serves a GET')
      await until(() => isMissed(() => cell.request(optedIn, POST)), 'the replica serves a POST that opts in')
    })
  })
})
