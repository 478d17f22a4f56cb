/** The `degraded` count of `tidemark verify`. In a whole run it depends on timing, so this plays one round of two paths. */
import { expect, test } from 'vitest'
import { startCluster } from '../../src/testing/index.ts'
import { postgres } from '../../src/verify/engines/postgres.ts'
import { strategyPaths } from '../../src/verify/paths/strategy-paths.ts'
import { RawNodes } from '../../src/verify/raw-nodes.ts'
import { Recorder } from '../../src/verify/recorder.ts'
import { reportOf } from '../../src/verify/report.ts'
import { Routers } from '../../src/verify/routers.ts'
import { Scratch } from '../../src/verify/scratch.ts'
import type { Target } from '../../src/verify/targets/target.ts'
import { User } from '../../src/verify/workload.ts'
import { whilePaused } from '../support/replicas.ts'
import { until } from '../support/until.ts'

const UNDISTURBED = { balancedUrl: undefined, lag: undefined, failOver: undefined, changed: [], async close() {} }

test('a stale read that the ladder allows counts as degraded, and not as a violation', async ({ onTestFinished, signal }) => {
  const cluster = await startCluster({ replicas: 1 })
  onTestFinished(() => cluster.close())
  const target: Target = {
    ...UNDISTURBED,
    engine: postgres,
    nodes: cluster.nodes.map(name => ({ name, url: cluster.url(name) })),
  }
  const raw = await RawNodes.open(target.nodes, postgres, 'test')
  onTestFinished(() => raw.close())
  const scratch = new Scratch(raw)
  await scratch.create(signal)
  const routers = await Routers.open(target, 'test')
  onTestFinished(() => routers.close())

  const fenced = new Recorder()
  const context = { scratch, raw, recorder: fenced, isPrimary: (node: string) => routers.isPrimary(node) }
  const paths = strategyPaths({ target, routers, scratch, raw })
  const userOf = (path: string) => new User(paths.find(({ name }) => name === path)!, 0, context)
  const [strict, lenient] = [userOf('rung replica'), userOf('rung stale')]
  const untilOnReplica = (user: User) => until(async () => (await user.read()) === 'replica-1', 'the replica serves')
  await untilOnReplica(strict)

  await whilePaused(cluster, async () => {
    await strict.write()
    await strict.read()
    await lenient.write()
    await untilOnReplica(lenient)
  })

  const { finals, versions } = await scratch.everything()
  const report = await reportOf({ fenced, control: new Recorder(), finals, versions, skipped: [], seconds: 1, lag: 'injected' })
  expect(report.paths).toMatchObject([
    { path: 'rung replica', degraded: 0, violations: 0 },
    { path: 'rung stale', degraded: 1, violations: 0 },
  ])
})
