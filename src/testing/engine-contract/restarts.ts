/**
 * Tests what happens after a node restarts, comes back with an older copy of its data, or is promoted. A user's earlier
 * writes must stay visible, or be reported as possibly lost (rules 1, 4 and 8 of ARCHITECTURE.md).
 */
import assert from 'node:assert/strict'
import { Position } from '../../core/position/position.ts'
import { EMPTY_HISTORY } from '../../modes/sessions/token/history.ts'
import type { ContractCase } from './contract-case.ts'
import { collected } from './events.ts'
import type { Opened, Stage } from './stage.ts'

/**
 * Options with which Tidemark polls each node's position only once in a test. So Tidemark learns of a node's restart
 * only when it checks a new connection. The long time-out is for busy machines.
 */
const MONITOR_SLEEPS = { pollIntervalMs: 60_000, pollTimeoutMs: 10_000 }

export const restarts: readonly ContractCase[] = [
  {
    name: 'a new incarnation is noticed on a new connection, before its first use',
    needs: ['restart'],
    async run(stage) {
      const [name] = stage.cluster.replicas
      const { node } = await stage.open(MONITOR_SLEEPS)
      const target = node(name)
      const before = await stage.where(target)
      await stage.cluster.restart!(name)
      await stage.until(async () => {
        const lease = await stage.acquire(target)
        // The engine may still hand out a connection from before the restart. It is broken, so `locate` fails on it.
        const seen = await target.locate(lease).catch(() => undefined)
        const picture = target.node.incarnation
        stage.release(lease, seen === undefined)
        if (seen === undefined) return false
        assert.equal(lease.incarnation, seen.incarnation)
        assert.equal(picture, seen.incarnation, 'the connection must be entered into the picture before its first use')
        assert.notEqual(seen.incarnation, before.incarnation, 'a restart begins a new incarnation')
        return true
      }, `${name} answers again`)
    },
  },
  {
    name: 'a replica that was rebuilt from an older copy serves nothing that it has not got',
    needs: ['rebuild'],
    spoils: true,
    async run(stage) {
      const { cluster } = stage
      const [name] = cluster.replicas
      const specs = [cluster.primary, name].map(each => cluster.spec(each))
      const { client, session, database } = await stage.open({ specs, ...MONITOR_SLEEPS })
      const author = session()
      const key = stage.newKey()
      const { monitor } = database.executor.context

      const known = async () => {
        await client.read(author, key)
        return author.lastOutcome?.node === name
      }

      const rebuilt = async () => {
        await cluster.rebuild!(name, async () => {
          // A poll may have found the replica down. The sleeping monitor would not ask it again.
          await monitor.refresh()
          await client.write(author, key, 'new')
          await stage.until(known, 'the replica is known to have the write')
          // This takes the place of the polls that the write and the reads have asked for.
          await monitor.refresh()
        })
        // A poll that was under way may have told the router of the rebuild. Then this attempt proves nothing, and is
        // repeated.
        return database.cluster.node(name).usable
      }

      await stage.until(rebuilt, 'the replica is rebuilt, and the router does not know')
      const reads = await Promise.all(Array.from({ length: 20 }, () => client.read(author, key)))
      assert.deepEqual(new Set(reads), new Set(['new']))
      assert.equal(author.lastOutcome?.node, cluster.primary)
      // Control: the rebuilt replica answers, and lacks the write.
      assert.equal(await cluster.show(name, key), undefined)
    },
  },
  {
    name: 'after a promotion the new primary is written to, and the old one is refused',
    needs: ['promotion'],
    spoils: true,
    async run(stage) {
      const { cluster } = stage
      const [name] = cluster.replicas
      const opened = await stage.open()
      const { client, session, database, node } = opened
      const before = database.cluster.timeline
      await promote(stage, opened)
      assert.notEqual(database.cluster.timeline, before, 'a promotion begins a new history')
      const lease = await stage.acquire(node(name))
      assert.equal(lease.writes, database.cluster.timeline)
      stage.release(lease)
      await stage.until(() => !database.cluster.node(cluster.primary).usable, 'the old primary is refused')
      const key = stage.newKey()
      for (let i = 0; i < 5; i++) {
        const author = session()
        await client.write(author, key, `new ${i}`)
        assert.equal(author.history.writes.entries[0]?.lineage, database.cluster.timeline)
        assert.equal(await client.read(author, key), `new ${i}`)
      }

      assert.equal(await cluster.show(name, key), 'new 4')
      assert.equal(await cluster.show(cluster.primary, key), undefined)
    },
  },
  {
    name: 'what a promotion has kept is preserved: for who saw it, and by the record for who did not',
    needs: ['promotion', 'history'],
    spoils: true,
    async run(stage) {
      const opened = await stage.open()
      const key = stage.newKey()
      const author = opened.session()
      await opened.client.write(author, key, 'kept')
      const token = author.token()
      await stage.cluster.caughtUp()
      await promote(stage, opened)
      const specs = stage.cluster.replicas.map(each => stage.cluster.spec(each))
      for (const { client, session } of [opened, await stage.open({ specs })]) {
        const reader = session(token)
        assert.equal(await client.read(reader, key), 'kept')
        assert.deepEqual([reader.lastOutcome?.possiblyLost, reader.lastOutcome?.guarantee], [false, 'read-your-writes'])
      }
    },
  },
  {
    name: 'what a promotion has cut off is told to be possibly lost, once, and the session goes on',
    needs: ['promotion', 'history'],
    spoils: true,
    async run(stage) {
      const { cluster } = stage
      const opened = await stage.open()
      const { client, session } = opened
      for (const each of cluster.replicas) {
        await cluster.caughtUp(each)
        await cluster.isolate!(each)
      }

      const key = stage.newKey()
      const author = session()
      await client.write(author, key, 'cut off')

      await promote(stage, opened)
      const reports = await collected('tidemark:possibly-lost', async () => {
        assert.equal(await client.read(author, key), undefined)
        assert.deepEqual([author.lastOutcome?.possiblyLost, author.lastOutcome?.guarantee], [true, 'eventual'])
        await client.read(author, key)
      })
      assert.deepEqual(
        reports.map(({ verdict }) => verdict),
        ['possibly-lost'],
      )

      await client.write(author, key, 'again')
      assert.equal(await client.read(author, key), 'again')
      assert.equal(author.lastOutcome?.possiblyLost, false)
    },
  },
  {
    name: 'what was written in another system is foreign',
    async run(stage) {
      const { client, session, database } = await stage.open()
      const writes = Position.at('another system/1', 1n)
      const author = session(database.sessions.codec.encode({ ...EMPTY_HISTORY, writes }))
      const reports = await collected('tidemark:possibly-lost', async () => {
        assert.equal(await client.read(author, stage.newKey()), undefined)
      })
      assert.deepEqual(
        reports.map(({ verdict }) => verdict),
        ['foreign'],
      )
      assert.equal(author.lastOutcome?.possiblyLost, true)
    },
  },
]

/** Promotes the first replica, and waits until Tidemark uses it as the primary. */
async function promote(stage: Stage, { database }: Opened): Promise<void> {
  const [name] = stage.cluster.replicas
  await stage.cluster.promote!(name)
  await stage.until(() => database.cluster.primary?.id === name && database.cluster.primary.usable, 'the promotion is known')
}
