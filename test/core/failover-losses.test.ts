/** With default options and no token, the operator learns once what a failover has lost. */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

describe.each([
  ['LSNs', undefined],
  ['GTIDs', {}],
])('with %s', (_name, numbered) => {
  async function start() {
    const servers = [{ id: 'a' }, { id: 'b' }]
    const { cluster, simulation, during, pass } = simulatedWorld(each => new SimulatedCluster(each, { servers, numbered }))
    const clock = simulation.clock('app')
    const lines: string[] = []
    const logger = { warn: (line: string) => void (/lost/.test(line) && lines.push(line)) }
    const db = await during(() => simulatedDatabase(cluster, { secret: 'x'.repeat(16), from: 'app', clock, logger }))

    const write = (value: string) => during(() => db.write([['k', value]]))
    await write('kept')
    await pass(2_000)

    async function losses() {
      await during(() => db.core.wake())
      await pass(5_000)
      return db.core.stats().failoverLosses
    }
    function failOver() {
      cluster.crash('a')
      cluster.promote('b')
      return losses()
    }
    return { cluster, clock, pass, lines, write, losses, failOver }
  }

  test('commits that a poll has seen are reported once, with a span that is tight around them', async () => {
    const { cluster, clock, pass, lines, write, losses, failOver } = await start()
    cluster.detach('b')
    const writtenAt = clock.wallNow()
    await write('lost')
    await pass(2_000)
    const crashedAt = clock.wallNow()

    const { last } = (await failOver())!
    expect(last).toMatchObject({ verdict: 'possibly-lost', node: 'b' })
    expect(writtenAt - last.from!).toSatisfy(ms => ms >= -10 && ms < 1_000)
    expect(last.until).toBeGreaterThan(crashedAt)
    expect((await losses())?.byVerdict).toEqual({ 'possibly-lost': 1 })
    expect(lines).toEqual([expect.stringContaining(`possibly lost: from ${new Date(last.from!).toISOString()} to `)])
  })

  test('an idle process reports them when it wakes', async () => {
    const { cluster, pass, write, failOver } = await start()
    cluster.detach('b')
    await write('lost')
    await pass(600_000)
    expect((await failOver())?.byVerdict).toEqual({ 'possibly-lost': 1 })
  })

  test('a clean failover is not logged', async () => {
    const { lines, failOver } = await start()
    expect((await failOver())?.byVerdict).toEqual({ unseen: 1 })
    expect(lines).toEqual([])
  })

  test('a restart is reported only if it has lost commits', async () => {
    const { cluster, pass, write, losses } = await start()
    cluster.crash('a')
    cluster.restart('a')
    expect(await losses()).toBeUndefined()

    cluster.detach('b')
    for (const value of ['one', 'two', 'three']) await write(value)
    await pass(2_000)
    cluster.crash('a')
    cluster.loseTail('a', 3)
    cluster.restart('a')
    expect((await losses())?.byVerdict).toEqual({ 'possibly-lost': 1 })
  })
})
