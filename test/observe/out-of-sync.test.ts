/** The metrics and the log while a replica is in trouble, on virtual time. */
import { expect, test } from 'vitest'
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import { MEASURES } from '../../src/observe/measures.ts'
import { simulatedWorld } from '../engines/simulated-world.ts'

async function stage(useReplicas: boolean) {
  const { cluster, simulation, during, pass } = simulatedWorld(simulation => new SimulatedCluster(simulation))
  const lines: string[] = []
  const logger = { warn: (line: string) => lines.push(line) }
  const config = {
    from: 'app',
    clock: simulation.clock('app'),
    logger,
    useReplicas,
    name: `replicas ${useReplicas}`,
    secret: 'x'.repeat(16),
  }
  const db = await during(() => simulatedDatabase(cluster, { ...config, guarantee: 'commit-wait' }))
  async function work(seconds: number) {
    for (let step = 0; step < 4 * seconds; step++) {
      await during(() => db.session().write([['k', String(step)]]))
      await during(() => db.session().read(['k']))
      await pass(250)
    }
  }
  function aboveZero(metric: string) {
    const nodes = db.status().map(status => ({ ...status, applied: undefined }))
    const { samples } = MEASURES.find(({ name }) => name === `tidemark.${metric}`)!
    return samples({ nodes, stats: db.core.stats(), waiting: 0 }).filter(([value]) => value > 0)
  }
  return { cluster, lines, work, aboveZero }
}

test('the metrics say why each replica is out of sync, and count a write that skips two of them once', async () => {
  const { cluster, work, aboveZero } = await stage(true)
  await work(3)
  expect(aboveZero('commit_wait.skips')).toEqual([])
  cluster.pauseReplay('b')
  cluster.crash('c')
  await work(5)
  expect(aboveZero('node.out_of_sync')).toEqual([
    [1, { node: 'b', reason: 'lagging' }],
    [1, { node: 'c', reason: 'unusable' }],
  ])
  const [before] = aboveZero('commit_wait.skips')[0]!
  await work(1)
  expect(aboveZero('commit_wait.skips')).toEqual([[before + 4]])
  cluster.resumeReplay('b')
  cluster.restart('c')
  await work(10)
  expect(aboveZero('node.out_of_sync')).toEqual([])
})

test('with commit wait, the log says that lag moves reads, and not that they are stale', async () => {
  const { cluster, lines, work } = await stage(true)
  await work(1)
  for (const replica of ['b', 'c']) cluster.pauseReplay(replica)
  await work(50)

  expect(lines).toContainEqual(expect.stringMatching(/b has been more than 1 s behind for 30 s: other servers take the reads/))
  expect(lines).toContainEqual(expect.stringMatching(/every replica .*: the primary serves nearly every read/))
  expect(lines.join('\n')).not.toContain('stale')
})

test('while replicas are switched off, none is out of sync or skipped, and no read falls back', async () => {
  const { cluster, lines, work, aboveZero } = await stage(false)
  await work(40)
  expect(lines).toEqual([])
  cluster.pauseReplay('b')
  cluster.crash('c')
  await work(50)
  expect(['node.out_of_sync', 'commit_wait.skips', 'read.fallbacks'].flatMap(aboveZero)).toEqual([])
  expect(lines.join('\n')).toMatch(/b has been more than .* behind/)
  expect(lines.join('\n')).not.toMatch(/sync|readers/)
})
