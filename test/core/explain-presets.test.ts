/** With every preset, the answer of `explain()` must describe the read that a session with the same token then makes. */
import { describe, expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { Outcome } from '../../src/core/events/outcome.ts'
import { primary } from '../../src/core/routing/primary.ts'
import { PRESETS, type PresetName } from '../../src/database/presets.ts'
import { stale } from '../../src/modes/strategies/degrade.ts'
import { COMMITTED } from '../../src/modes/strategies/policy-terms.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

const CONFIG = { secret: 'a secret for simulated tokens', logger: { warn() {} }, nodes: [{ id: 'a' }, { id: 'b' }, { id: 'c' }] }
const REPLICAS = ['b', 'c']

interface Surroundings {
  readonly lagMs: number
  /** The time that a message takes to or from the primary. */
  readonly primaryMs: number
}

/** Returns a database that has measured the lag and the round trips. */
async function begin(preset: PresetName, { lagMs, primaryMs }: Surroundings) {
  const { cluster, simulation, during, pass } = simulatedWorld(each => new SimulatedCluster(each))
  cluster.delay('app', 'a', primaryMs)
  for (const id of REPLICAS) cluster.delayReplay(id, lagMs)

  const config = { ...CONFIG, preset, from: 'app', clock: simulation.clock('app') }
  const db = await during(() => simulatedDatabase(cluster, config))

  async function write(): Promise<string> {
    // The preset's write policy would let the replicas catch up before the read.
    const session = db.session(undefined, { writePolicy: COMMITTED })
    await during(() => session.write([['k', '1']]))
    return session.token()
  }

  async function explainAndRead(token: string) {
    const { answer } = db.core.explain(token)
    const session = db.session(token)
    await during(() => session.read(['k']))
    return { answer, outcome: session.lastOutcome! }
  }

  for (let round = 0; round < 10; round++) {
    await explainAndRead(await write())
    await pass(lagMs + 200)
  }
  return { cluster, db, during, pass, write, explainAndRead }
}

/** What an answer must say about a read with this outcome. */
function answerFor({ node, rung, wait }: Outcome): RegExp {
  if (rung.startsWith('quorum')) return /^The freshest of 2 servers would serve it/
  if (wait === 'succeeded') return /^It would wait up to \d+ ms for a replica to catch up and serve it\./

  const attempt = wait === 'timed-out' ? 'It would wait .* Otherwise: ' : '(The freshest .* Otherwise: )?'
  return new RegExp(`^${attempt}(\\w or )*${node}( or \\w)* would serve it\\.$`)
}

const SURROUNDINGS: Record<string, Surroundings> = {
  'a short lag': { lagMs: 20, primaryMs: 0 },
  'a short lag and a distant primary': { lagMs: 20, primaryMs: 80 },
  'a lag below a second': { lagMs: 400, primaryMs: 0 },
  'a long lag': { lagMs: 3_000, primaryMs: 0 },
}

describe.each(Object.keys(PRESETS) as PresetName[])('with the preset %s', preset => {
  test.each(Object.entries(SURROUNDINGS))('and %s, a read goes where it was said to', async (_name, surroundings) => {
    const { pass, write, explainAndRead } = await begin(preset, surroundings)
    const token = await write()

    const reads = [await explainAndRead(token)]
    await pass(surroundings.lagMs + 1_000)
    for (let turn = 0; turn < 3; turn++) reads.push(await explainAndRead(token))

    for (const { answer, outcome } of reads) expect(answer).toMatch(answerFor(outcome))
  })
})

describe.each([
  ['token-fence', { lagMs: 400, primaryMs: 0 }],
  ['fastest', { lagMs: 5, primaryMs: 80 }],
] as const)('a read that waits with the preset %s', (preset, surroundings) => {
  test.each([
    ['succeeded', /^[bc]$/],
    ['timed-out', /^a$/],
  ])('is explained with both of its endings, if the wait has %s', async (wait, node) => {
    const { cluster, write, explainAndRead } = await begin(preset, surroundings)
    for (const id of REPLICAS) cluster.pauseReplay(id)
    const token = await write()
    if (wait === 'succeeded') for (const id of REPLICAS) cluster.resumeReplay(id)

    const { answer, outcome } = await explainAndRead(token)

    expect(outcome).toMatchObject({ wait, node: expect.stringMatching(node) })
    expect(answer).toMatch(/^It would wait up to \d+ ms for a replica .*\. Otherwise: a would serve it\.$/)
  })
})

test('a read that waits for a slot on the primary is not said to be stale', async () => {
  const { db, during, pass, write } = await begin('fastest', { lagMs: 3_000, primaryMs: 80 })
  const token = await write()
  const ladder = [primary({ maxInFlight: 1, turnMs: 1_000 }), stale({ maxLagMs: 60_000 })]
  const running = db.session(token, { ladder }).read(['k'])
  await pass(1)

  const { answer } = db.core.explain(token, { ladder })
  const session = db.session(token, { ladder })
  await during(() => Promise.all([running, session.read(['k'])]))

  expect(session.lastOutcome?.node).toBe('a')
  expect(answer).toMatch(/^It would wait up to 1000 ms for a slot on the primary\. Otherwise: .* possibly without/)
})
