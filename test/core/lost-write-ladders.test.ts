/** A lost write is reported once, also if the ladder would not reach the primary. */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { Ladder } from '../../src/core/routing/ladder.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { notReady, stale } from '../../src/modes/strategies/degrade.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { wait } from '../../src/modes/strategies/wait.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const STALE = stale({ maxLagMs: 60_000 })

describe.each([
  ['LSNs', undefined],
  ['GTIDs', {}],
])('with %s', (_name, numbered) => {
  async function loseWrite() {
    const servers = [{ id: 'a' }, { id: 'b' }, { id: 'c' }]
    const { cluster, simulation, during, pass } = simulatedWorld(each => new SimulatedCluster(each, { servers, numbered }))
    const config = { secret: 'a secret for simulated tokens', from: 'app', clock: simulation.clock('app') }
    const db = await during(() => simulatedDatabase(cluster, config))

    const author = db.session()
    for (const id of ['b', 'c']) cluster.detach(id)
    await during(() => author.write([['k', 'lost']]))
    cluster.crash('a')
    cluster.promote('b')
    cluster.follow('c', 'b')
    await pass(3_000)

    let token = author.token()
    async function page(ladder: Ladder) {
      await pass(2_000)
      const session = db.session(token, { ladder })
      await during(() => session.read(['k']))
      token = session.token()
      return [session.lastOutcome?.node, session.freshness]
    }
    return { cluster, page }
  }

  test.each([
    ['notReady()', [replica(), wait(), notReady()]],
    ['a replica', [replica()]],
    ['stale()', [replica(), STALE]],
    ['stale() and primary()', [replica(), STALE, primary()]],
  ])('a ladder that ends with %s reads once from the primary', async (_end, ladder) => {
    const { page } = await loseWrite()
    expect(await page(ladder)).toEqual(['b', 'possibly-lost'])
    expect(await page(ladder)).toEqual(['c', 'fresh'])
  })

  test('without a primary the ladder decides', async () => {
    const { cluster, page } = await loseWrite()
    cluster.crash('b')
    await expect(page([replica(), notReady()])).rejects.toMatchObject({ code: 'TIDEMARK_NOT_READY' })
  })
})
