import { expect, test } from 'vitest'
import { answer, clusterAt, fallSilent, promote } from '../../../test/core/fixtures.js'
import type { Cluster } from '../cluster/cluster.js'
import { OperatorLog } from '../events/operator-log.js'
import { VirtualClock } from '../support/virtual-clock.js'
import type { InSync } from './in-sync.js'
import { syncLogger } from './out-of-sync.js'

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

test('a dead replica that holds every write should be removed', () => {
  const cluster = clusterAt(0, 0)
  fallSilent(cluster, 'r1')
  expect(warningAbout('r1', cluster)).toMatch(/cannot publish its commit wait entry\. Fix the replica, or stop it and remove it$/)
})

test('without a working primary, a replica may have been promoted, so its removal is not advised', () => {
  const cluster = clusterAt(0, 0)
  for (const id of ['p', 'r1']) fallSilent(cluster, id)
  expect(warningAbout('r1', cluster)).toMatch(/cannot publish its commit wait entry$/)
})

test('nor is that of a second server that takes writes', () => {
  const cluster = clusterAt(0, 0)
  promote(cluster, 'r1', answer('primary', 10, 1_000, { epoch: 2 }))
  cluster.observe(cluster.node('p'), answer('primary', 10, 2_000))
  expect(cluster.writable).toBe(true)
  expect(warningAbout('p', cluster)).toMatch(/cannot publish its commit wait entry$/)
})
