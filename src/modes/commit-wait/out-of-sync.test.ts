import { expect, test } from 'vitest'
import { clusterAt, fallSilent } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../../core/cluster/cluster.ts'
import { OperatorLog } from '../../core/events/operator-log.ts'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import type { InSync } from './in-sync.ts'
import { syncLogger } from './out-of-sync.ts'

/** What a process behind a pooler logs about `id`, which it cannot use. */
function warningAbout(id: string, cluster: Cluster): string | undefined {
  const choice = {
    health: { problem: () => undefined, wasLastCommitLate: () => false },
    entry: () => ({ readsFrom: [], waitsFor: [] }),
    readerOfUnknown: () => undefined,
  }
  const hidden = { isHidden: true, readsFromReplicas: true, boundMs: 100, others: [], requiredWait: { waitsFor: [] }, choice }
  const lines: string[] = []
  const log = new OperatorLog(undefined, { warn: line => void lines.push(line) })

  syncLogger(hidden as unknown as InSync, cluster, new VirtualClock(), log)()
  return lines.find(line => line.startsWith(`${id} is out of sync`))
}

test('removing a dead replica is not advised, because it would not shorten the wait', () => {
  const cluster = clusterAt(0, 0)
  fallSilent(cluster, 'r1')
  expect(warningAbout('r1', cluster)).toMatch(/cannot publish its commit wait entry$/)
})
