/** `explain()` must name the server that a session with the same token reads from. */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { redirectToken } from '../../src/http/response/redirect-token.ts'
import { notReady } from '../../src/modes/strategies/degrade.ts'
import { replica } from '../../src/modes/strategies/replica.ts'
import { twoRegions } from '../engines/simulated-regions.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const CONFIG = { secret: 'a secret for simulated tokens', logger: { warn() {} }, nodes: [{ id: 'a' }, { id: 'b' }] }
const WITHOUT_PRIMARY = [replica(), notReady()]

async function begin() {
  const { cluster, simulation, during, pass } = simulatedWorld(each => new SimulatedCluster(each))
  const db = await during(() => simulatedDatabase(cluster, { ...CONFIG, from: 'app', clock: simulation.clock('app') }))

  async function write(user?: string): Promise<string> {
    const session = db.session(undefined, { user })
    await during(() => session.write([['k', '1']]))
    await during(() => session.read(['k']))
    await pass(1_000)
    return session.token()
  }

  async function expectBoth(node: string, token: string, options = {}): Promise<void> {
    expect(db.core.explain(token, options).answer).toBe(`${node} would serve it.`)

    const session = db.session(token, options)
    await during(() => session.read(['k']))
    expect(session.lastOutcome?.node).toBe(node)
  }

  return { cluster, db, pass, write, expectBoth }
}

describe('the token of a redirect', () => {
  /** The process has seen the token, and has polled the primary since. */
  async function redirected(replay: 'runs' | 'is paused') {
    const world = await begin()
    if (replay === 'is paused') world.cluster.pauseReplay('b')
    await world.write()

    const token = redirectToken(world.db.session())
    world.db.session(token)
    await world.pass(1_000)
    return { ...world, token }
  }

  test('goes to a replica that has its floor', async () => {
    const { token, expectBoth } = await redirected('runs')
    await expectBoth('b', token)
  })

  test('goes to the primary otherwise, even if the ladder omits it', async () => {
    const { token, expectBoth } = await redirected('is paused')
    await expectBoth('a', token, { ladder: WITHOUT_PRIMARY })
  })

  test('goes to a replica without its floor if there is no primary', async () => {
    const { cluster, db, pass, token, expectBoth } = await redirected('is paused')
    cluster.crash('a')
    await pass(3_000)

    await expectBoth('b', token)
    expect(db.core.explain(token).needs).toContain('its outcome would be eventual')
  })

  test('is neither counted nor noted as seen', async () => {
    const { db, pass } = await begin()
    const token = redirectToken(db.session())
    const before = db.core.stats().tokens

    const first = db.core.explain(token).needs
    db.core.explain('made up')
    await pass(1_000)

    expect(db.core.explain(token).needs).toBe(first)
    expect(db.core.stats().tokens).toEqual(before)
  })
})

test("a user's token counts if no user is given, and is rejected for another user", async () => {
  const { cluster, db, write, expectBoth } = await begin()
  cluster.pauseReplay('b')
  const token = await write('ann')

  await expectBoth('a', token)
  expect(db.core.explain(token, { user: 'bob' }).needs).toMatch(/^The token is rejected/)
})

describe('a write in another region', () => {
  test('needs a position of this region once it is known to have arrived, and is never called lost', async () => {
    const { eu, us, read, write, pass } = await twoRegions()
    const author = eu.session()
    await write(author, 'photo', 'new')
    const token = author.token()

    const before = us.core.explain(token).needs
    await pass(3_000)
    expect(await read(us.session(token), 'photo')).toBe('new')

    expect(before).toContain('writes from other regions, whose arrival was not queried here')
    expect(before).not.toContain('lost')
    expect(us.core.explain(token).needs).toMatch(/^It needs a server that has applied [^.]*\.$/)
  })
})
