/** Prisma's `readReplicas` as docs/two-pools.md sets it up, with the two mistakes that the guide warns of as controls. */
import { copyFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeAll, describe, expect, test } from 'vitest'
import { startCluster } from '../../../src/testing/index.ts'
import type { InstalledExample } from '../install-example.ts'

const PROBE = 'prisma-replicas-probe.mjs'

/** In each batch, the visitor comes first and the author second. */
const EXPECTED = {
  outsideSession: ['replica', 'primary', 'primary'],
  batch: ['replica', 'primary'],
  batchOfReplica: ['replica', 'primary'],
  batchOfPrimary: ['replica', 'primary'],
  background: ['replica', 'primary', 'replica'],
}

export function testPrismaReplicas(installed: () => InstalledExample): void {
  describe("Prisma's readReplicas on two pools", () => {
    let results: Record<string, typeof EXPECTED>

    beforeAll(async () => {
      await using cluster = await startCluster({ replicas: 1 })
      await cluster.query('primary', 'CREATE TABLE photos (id int PRIMARY KEY)')
      await cluster.caughtUp()
      await cluster.pause('replica-1')
      await cluster.query('primary', 'INSERT INTO photos VALUES (1)')

      const example = installed()
      await copyFile(join(import.meta.dirname, PROBE), join(example.directory, PROBE))
      const env = { PRIMARY_URL: cluster.url('primary'), REPLICA_URL: cluster.url('replica-1') }
      results = JSON.parse(/^results: (.*)$/m.exec(await example.run(process.execPath, [PROBE], env))![1]!)
    })

    test('reads keep their pool, and batches keep their sessions and background work', () => {
      expect(results.guide).toEqual(EXPECTED)
    })

    test("control: with our extension after readReplicas, an author misses a write of $primary()'s", () => {
      expect(results.afterReadReplicas!.batchOfPrimary[1]).toBe('replica')
    })

    test("control: without our extension on the replica's client, an author misses a write in $replica()", () => {
      expect(results.onlyOnPrimary!.batchOfReplica[1]).toBe('replica')
    })
  })
}
