import { expect, test } from 'vitest'
import { clusterAt } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../cluster/cluster.ts'
import { ConfigurationError } from '../support/errors.ts'
import { logProblems } from './start-checks.ts'

function warningsAtStart(cluster: Cluster): string[] {
  const warnings: string[] = []
  logProblems(cluster, message => warnings.push(message), { patient: false, isRemoteRegion: false })
  return warnings
}

test('the error for a start without any connection says what to check', () => {
  const cluster = clusterAt(0, 0)
  for (const node of cluster.nodes) cluster.lose(node, { reason: 'database "ap" does not exist' })

  expect(() => warningsAtStart(cluster)).toThrow(/^no server can be used\. p: database "ap" does not exist; .*Check the host/)
})

test('the warning for an unreachable replica says what to check', () => {
  const cluster = clusterAt(0, 0)
  cluster.lose(cluster.node('r1'), { reason: 'connect ECONNREFUSED' })

  expect(warningsAtStart(cluster)).toContain(
    'skipping r1: connect ECONNREFUSED. Check its URL, and that the server is running. Tidemark keeps retrying.',
  )
})

test('a problem that names its own fix gets no advice about connections', () => {
  const cluster = clusterAt(0, 0)
  const cause = new ConfigurationError('grant the privileges')
  cluster.lose(cluster.node('r1'), { reason: cause.message, cause })

  expect(warningsAtStart(cluster)).toContain('skipping r1: grant the privileges')
})

test('a recovery conflict during the first check is not blamed on the URL', () => {
  const cluster = clusterAt(0, 0)
  const cause = Object.assign(new Error('canceling statement due to conflict with recovery'), { code: '40001' })
  cluster.lose(cluster.node('r1'), { reason: cause.message, cause })

  expect(warningsAtStart(cluster)[0]).toMatch(/^skipping r1: .*recovery\. That is a temporary conflict with replication/)
})
