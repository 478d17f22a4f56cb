import { beforeEach, describe, expect, test } from 'vitest'
import { answer, clusterAt, fallSilent, T1, T2 } from '../../../test/core/fixtures.ts'
import type { Cluster } from '../cluster/cluster.ts'
import type { Lease } from '../engine/engine.ts'
import { Node } from '../node/node.ts'
import { InFlight, type Use } from './in-flight.ts'

let cluster: Cluster
let inFlight: InFlight<Lease>
let cuts: Lease[]
let write: Use<Lease>
let read: Use<Lease>

const leaseTo = (node: string, writes: string | undefined): Lease => {
  const incarnation = cluster.node(node).incarnation!
  return { incarnation, writes, release() {} }
}
const promote = (id: string, at: number) => cluster.observe(cluster.node(id), answer('primary', 100, at, { epoch: 2 }))

beforeEach(() => {
  cluster = clusterAt(100, 100)
  cuts = []
  inFlight = new InFlight(cluster, (_, lease) => void cuts.push(lease))
  cluster.observe(cluster.node('p'), answer('primary', 100, 1))
  write = inFlight.enter(cluster.node('p'), leaseTo('p', T1), false)
  read = inFlight.enter(cluster.node('p'), leaseTo('p', T1), true)
})

describe('no statement is cut when', () => {
  test('the primary is silent', () => {
    fallSilent(cluster, 'p')
    expect(cuts).toEqual([])
  })

  test('the appointed primary is read-only for a time', () => {
    cluster.appoint(cluster.node('p'))
    cluster.observe(cluster.node('p'), answer('replica', 100, 10))
    expect([cluster.primary, cuts]).toEqual([undefined, []])
  })

  test('a standby is promoted, and the primary has not been polled since', () => {
    promote('r1', 10)
    expect([cluster.isContested, cuts]).toEqual([true, []])
  })

  test('a standby was promoted by mistake, and the primary falls silent later', () => {
    promote('r1', 10)
    cluster.observe(cluster.node('p'), answer('primary', 110, 20))
    fallSilent(cluster, 'p')
    expect(cuts).toEqual([])
  })
})

test('when a standby replaces a silent primary, all statements there are cut', () => {
  promote('r1', 10)
  fallSilent(cluster, 'p')
  expect(cuts).toHaveLength(2)
  expect([write.successor, read.successor]).toEqual(['r1', 'r1'])
  // The next statement of a client that has kept the connection.
  expect(inFlight.enter(cluster.node('p'), write.lease, false).successor).toBe('r1')
})

test('when another server is appointed, writes are cut at once, though the old primary still answers', () => {
  promote('r1', 10)
  cluster.observe(cluster.node('p'), answer('primary', 110, 20))
  cluster.appoint(cluster.node('r1'))
  expect(cuts).toEqual([write.lease])
})

describe('writes on a deposed primary are cut before there is a successor, when', () => {
  test.each<[string, () => void]>([
    ['a standby is appointed', () => cluster.appoint(cluster.node('r1'))],
    ['a server is appointed that is none of the nodes', () => cluster.appoint(new Node({ id: 'elsewhere' }))],
    ['its address leads to a standby', () => cluster.observe(cluster.node('p'), answer('replica', 90, 10, { incarnation: 'b' }))],
    ['a standby follows a newer primary', () => cluster.observe(cluster.node('r1'), answer('replica', 110, 10, { epoch: 2 }))],
  ])('%s', (_, depose) => {
    depose()
    expect([cluster.primary, cuts]).toEqual([undefined, [write.lease]])
    expect(inFlight.enter(cluster.node('p'), write.lease, false).successor).toBeDefined()
  })
})

test('after a switchover, reads may finish on the old primary, which is a standby now', () => {
  cluster.observe(cluster.node('p'), answer('replica', 100, 10))
  promote('r1', 20)
  expect(cuts).toEqual([write.lease])
  expect([write.successor, read.successor]).toEqual(['r1', undefined])
  fallSilent(cluster, 'p')
  expect(cuts).toEqual([write.lease, read.lease])
})

test('when a server answers in a later incarnation after a silence, statements of the earlier one are aborted', () => {
  fallSilent(cluster, 'p')
  cluster.observe(cluster.node('p'), answer('primary', 100, 10, { incarnation: 'life 2' }))
  expect(cuts).toEqual([write.lease, read.lease])
  // What is sent to the new life stays.
  inFlight.enter(cluster.node('p'), leaseTo('p', T1), false)
  fallSilent(cluster, 'p')
  cluster.observe(cluster.node('p'), answer('primary', 100, 20, { incarnation: 'life 2' }))
  expect(cuts).toHaveLength(2)
})

test('a wait for a connection to the primary ends when another server replaces it', async () => {
  const released: string[] = []
  let connect = (_: Lease) => {}
  const connecting = new Promise<Lease>(resolve => {
    connect = resolve
  })
  let wait: AbortSignal | undefined
  const arrival = inFlight.arrival(cluster.node('p'), signal => {
    wait = signal
    return connecting
  })
  promote('r1', 10)
  fallSilent(cluster, 'p')
  expect([await arrival, wait?.aborted]).toEqual([undefined, true])
  // The connection comes too late, and is released.
  connect({ ...leaseTo('r1', T2), release: () => void released.push('late') })
  await connecting
  expect(released).toEqual(['late'])
})

test('a failover cuts exactly the statements that still run, in whatever order the others have ended', () => {
  const enter = () => inFlight.enter(cluster.node('p'), leaseTo('p', T1), false)
  const [first, second, third] = [enter(), enter(), enter()]
  for (const use of [write, third, write, read]) inFlight.leave(use)
  promote('r1', 10)
  fallSilent(cluster, 'p')
  expect([write, read, first, second, third].map(({ lease }) => cuts.includes(lease))).toEqual([false, false, true, true, false])
})
