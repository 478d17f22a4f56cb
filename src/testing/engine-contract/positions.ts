/** Tests the positions that an engine reports for its nodes (rule 1 of ARCHITECTURE.md). */
import assert from 'node:assert/strict'
import { lineageOf, type Observation } from '../../core/position/timeline.ts'
import { primary } from '../../core/routing/primary.ts'
import { replica } from '../../modes/strategies/replica.ts'
import type { ContractCase } from './contract-case.ts'
import type { Stage } from './stage.ts'

export const positions: readonly ContractCase[] = [
  {
    name: 'within an incarnation positions only grow',
    async run(stage) {
      const { client, session, node } = await stage.open()
      const author = session()
      const key = stage.newKey()
      for (const name of stage.nodes) {
        let before: Observation | undefined
        const first = await stage.where(node(name))
        for (let i = 0; i < 20; i++) {
          await client.write(author, key, String(i))
          const seen = i % 2 === 0 ? await stage.where(node(name)) : await node(name).probe(5_000)
          if (before !== undefined && before.incarnation === seen.incarnation) {
            assert.equal(seen.system, before.system)
            assert.equal(seen.epoch, before.epoch)
            assert.ok(appliedOf(seen) >= appliedOf(before), `${name} went back from ${before.applied} to ${seen.applied}`)
          }
          assert.ok(seen.sentAt <= seen.receivedAt)
          before = seen
        }
        await stage.until(async () => appliedOf(await stage.where(node(name))) > appliedOf(first), `${name} gets on`)
      }
    },
  },
  {
    name: 'a server is the primary or a replica, of one system, with an incarnation of its own',
    async run(stage) {
      const { node } = await stage.open()
      const seen = await Promise.all(stage.nodes.map(name => stage.where(node(name))))
      assert.deepEqual(
        seen.map(({ role }) => role),
        ['primary', 'replica', 'replica'],
      )
      assert.equal(new Set(seen.map(({ system, epoch }) => `${system}/${epoch}`)).size, 1)
      assert.equal(new Set(seen.map(({ incarnation }) => incarnation)).size, 3)
    },
  },
  {
    name: 'what is asked on a lease is answered by the server behind it',
    async run(stage) {
      const [paused, other] = stage.cluster.replicas
      const { client, session, node } = await stage.open()
      await pause(stage, paused)
      const leases = [await stage.acquire(node(paused)), await stage.acquire(node(other))] as const
      const before = await node(other).locate(leases[1])
      await client.write(session(), stage.newKey(), 'new')
      await stage.cluster.caughtUp(other)
      const [behind, ahead] = [await node(paused).locate(leases[0]), await node(other).locate(leases[1])]
      assert.ok(appliedOf(before) < appliedOf(ahead), `${other} was at ${before.applied}; now at ${ahead.applied}`)
      assert.ok(appliedOf(behind) < appliedOf(ahead), `${paused} is paused, at ${behind.applied}; ${other} at ${ahead.applied}`)
      assert.deepEqual([behind.incarnation, ahead.incarnation], [leases[0].incarnation, leases[1].incarnation])
      for (const lease of leases) stage.release(lease)
    },
  },
  {
    name: 'behind an address that hides several servers each lease is answered by its own',
    needs: ['balanced'],
    async run(stage) {
      const { cluster } = stage
      const [behind, ahead] = cluster.replicas
      const address = cluster.balanced!(cluster.replicas)
      const { client, session, node } = await stage.open({ specs: [cluster.spec(cluster.primary), address] })
      await pause(stage, behind)
      await client.write(session(), stage.newKey(), 'new')
      await cluster.caughtUp(ahead)
      const target = node(address.id)
      // Hold all leases at once, so that each has another connection.
      const leases = await Promise.all(Array.from({ length: 6 }, () => stage.acquire(target)))
      for (let round = 0; round < 2; round++) {
        const seen = await Promise.all(leases.map(lease => target.locate(lease)))
        assert.deepEqual(
          seen.map(({ incarnation }) => incarnation),
          leases.map(({ incarnation }) => incarnation),
        )
        const applied = new Map(seen.map(each => [each.incarnation, appliedOf(each)]))
        assert.equal(new Set(applied.values()).size, 2, 'the address leads to two servers, at two positions')
      }

      for (const lease of leases) stage.release(lease)
    },
  },
  {
    name: 'on an idle system replicas come to where the primary says that it is',
    run: stage => idle(stage, async () => {}),
  },
  {
    name: 'on an idle system replicas come to where the primary says that it is, at a boundary too',
    needs: ['boundary'],
    run: stage => idle(stage, () => stage.cluster.toBoundary!()),
  },
  {
    name: 'a replica that does not know in which history it is serves no fenced read',
    needs: ['unknownPosition'],
    async run(stage) {
      const [name] = stage.cluster.replicas
      const before = await stage.open()
      const key = stage.newKey()
      const author = before.session()
      await before.client.write(author, key, 'new')
      await stage.cluster.caughtUp()
      await stage.cluster.unsay!(name)
      stage.finally(() => stage.cluster.resay!(name))
      // The replica has the write, but cannot report its position.
      assert.equal(await stage.cluster.show(name, key), 'new')
      const specs = [stage.cluster.primary, name].map(each => stage.cluster.spec(each))
      const { client, session, node } = await stage.open({ specs, ladder: [replica(), primary()] })
      const { epoch, applied } = await stage.where(node(name))
      assert.ok(epoch === undefined || applied === undefined, 'it must not say a position that it does not know')
      const reader = session(author.token())
      for (let i = 0; i < 5; i++) {
        assert.equal(await client.read(reader, key), 'new')
        assert.equal(reader.lastOutcome?.node, stage.cluster.primary)
      }

      // Control: the replica serves unfenced reads.
      assert.equal(await client.read('eventual', key), 'new')
    },
  },
]

/** How many attempts a test has that needs an idle cluster. It tries again if the primary has written to its log by itself. */
const TRIES = 3

async function idle(stage: Stage, prepare: () => Promise<void>): Promise<void> {
  const { cluster } = stage
  const { node } = await stage.open()
  const where = (name: string) => stage.where(node(name))
  for (let tries = 0; tries < TRIES; tries++) {
    await prepare()
    const at = await where(cluster.primary)
    const hasReached = async (name: string) => {
      const seen = await where(name)
      return sameHistory(seen, at) && appliedOf(seen) >= appliedOf(at)
    }
    const replicasHaveReached = async () => (await hasReached(cluster.replicas[0])) && (await hasReached(cluster.replicas[1]))
    const isIdle = async () => appliedOf(await where(cluster.primary)) === appliedOf(at)
    const isDecided = async () => (await replicasHaveReached()) || !(await isIdle())
    await stage.until(isDecided, `replicas come to ${appliedOf(at)}, with nothing written meanwhile`)
    if (await isIdle()) return
  }

  assert.fail('replicas come to where the primary says that it is only when it goes on')
}

function sameHistory(a: Observation, b: Observation): boolean {
  if (a.executed !== undefined) return b.executed !== undefined
  return a.epoch !== undefined && b.epoch !== undefined && lineageOf(a.system, a.epoch) === lineageOf(b.system, b.epoch)
}

/** How far a node has got. For a server with numbered commits: the sum over all origins. */
export function appliedOf({ applied, executed }: Observation): bigint {
  if (executed !== undefined) return [...executed.applied.values()].reduce((sum, number) => sum + number, 0n)
  assert.ok(applied !== undefined, 'a node that is well must say where it is')
  return applied
}

/** Waits until the replica has caught up, then pauses its replay until the end of the test. */
export async function pause(stage: Stage, name: string): Promise<void> {
  await stage.cluster.caughtUp(name)
  await stage.cluster.pause(name)
  stage.finally(async () => {
    await stage.cluster.resume(name)
    await stage.cluster.caughtUp(name)
  })
}
