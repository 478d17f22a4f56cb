/** Tests that a database engine returns the position of each commit that it sends (rule 2 of ARCHITECTURE.md). */
import assert from 'node:assert/strict'
import { lineageOf } from '../../core/position/timeline.ts'
import type { ContractCase } from './contract-case.ts'
import { appliedOf, pause } from './positions.ts'
import type { Stage } from './stage.ts'

export const captures: readonly ContractCase[] = [
  {
    name: 'the position of a write includes its commit',
    run: stage => includesCommit(stage, false),
  },
  {
    name: 'the position of a write includes its commit, also when that is asynchronous',
    needs: ['asynchronousCommit'],
    run: stage => includesCommit(stage, true),
  },
  {
    name: 'when the answer to a commit is lost the session is uncertain, until the primary has served it',
    needs: ['lostAnswer'],
    async run(stage) {
      const { cluster } = stage
      const { client, session, database, node } = await stage.open()
      const author = session()
      const key = stage.newKey()
      await pause(stage, cluster.replicas[0])
      await pause(stage, cluster.replicas[1])
      // This opens a connection, whose answers are then lost.
      await client.write(author, stage.newKey(), 'before')
      await cluster.deafen!(cluster.primary)
      const failing = stage.failure(client.write(author, key, 'new'), 'a write whose answer is lost')
      await stage.until(async () => (await cluster.show(cluster.primary, key)) === 'new', 'the server has committed')
      await cluster.disconnect!(cluster.primary)
      await failing
      assert.equal(author.history.uncertain, true)
      assert.equal(author.lastWrite?.policy, undefined)
      await stage.until(() => node(cluster.primary).node.usable, 'the primary is used again')
      assert.equal(await client.read(author, key), 'new')
      assert.equal(author.lastOutcome?.node, cluster.primary)
      // The commit's position was not known. The read has got the primary's position, which includes that commit.
      assert.equal(author.history.uncertain, false)
      assert.equal(author.history.writes.isZero, false)
      assert.equal(database.cluster.verdict(author.history.writes.entries[0]!.lineage, 0n), 'preserved')
    },
  },
]

async function includesCommit(stage: Stage, asynchronous: boolean): Promise<void> {
  const { cluster } = stage
  const [name] = cluster.replicas
  const { client, session, node, database } = await stage.open()
  await pause(stage, name)
  const before = await stage.where(node(name))
  const author = session()
  const key = stage.newKey()
  await client.write(author, key, 'new', { asynchronous })
  const [entry, ...others] = author.history.writes.entries
  assert.ok(entry !== undefined, 'the write must have a position')
  assert.deepEqual(others, [])
  assert.equal(entry.lineage, before.epoch === undefined ? database.cluster.timeline : lineageOf(before.system, before.epoch))
  // The replica had applied everything before the write. So the write's position must be beyond the replica's.
  assert.ok(entry.offset > appliedOf(before), `the write is at ${entry.offset}, which ${name} had applied before it`)
  assert.equal(await cluster.show(name, key), undefined)
  assert.equal(author.lastWrite?.acknowledged, true)
  // A replica that has reached the position shows the write.
  await cluster.resume(name)
  const reached = async () => appliedOf(await stage.where(node(name))) >= entry.offset
  await stage.until(reached, `${name} comes to ${entry.offset}, with nothing written meanwhile`)
  assert.equal(await cluster.show(name, key), 'new')
}
