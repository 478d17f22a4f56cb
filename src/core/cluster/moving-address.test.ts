/** The addresses `p` and `r1` lead to the servers A and B. A monitor's connection stays with its server until it is renewed. */
import { expect, onTestFinished, test } from 'vitest'
import { answer, newCluster, T2 } from '../../../test/core/fixtures.ts'
import type { Observation } from '../position/timeline.ts'
import { VirtualClock } from '../time/virtual-clock.ts'
import { Monitor } from './monitor.ts'
import { WaitingRoom } from './waiting-room.ts'

type Server = 'A' | 'B'

async function started() {
  const clock = new VirtualClock()
  const cluster = newCluster(1)
  const servers: Record<Server, Partial<Observation>> = { A: { role: 'primary' }, B: { role: 'replica' } }
  const leadsTo: Record<string, Server> = { p: 'A', r1: 'B' }
  const open = new Map<string, Server>()
  const counts = { connections: 0 }
  const answerOf = (server: Server) =>
    answer('replica', 100, clock.now(), { incarnation: `server ${server}`, ...servers[server] })
  const probe = async (id: string) => {
    if (!open.has(id)) counts.connections++
    open.set(id, open.get(id) ?? leadsTo[id]!)
    return answerOf(open.get(id)!)
  }
  const monitor = new Monitor(cluster, new WaitingRoom(cluster, clock), probe, clock, {
    accessTo: ({ id }) => ({ renewProbe: () => void open.delete(id) }),
  })
  onTestFinished(() => monitor.stop())
  await monitor.start()
  /** The application opens a connection. */
  const connect = (id: string) => cluster.observe(cluster.node(id), answerOf(leadsTo[id]!))
  const picture = () => cluster.nodes.map(node => `${node.incarnation} ${node.usable ? node.role : 'unused'}`)
  const switchOver = () => Object.assign(servers, { A: { role: 'replica', epoch: 2 }, B: { role: 'primary', epoch: 2 } })
  return { clock, cluster, monitor, servers, leadsTo, counts, connect, picture, switchOver }
}

test('while all is well, the monitor keeps its connections', async () => {
  const { clock, counts } = await started()
  await clock.advance(600_000)
  expect(counts.connections).toBe(2)
})

test('without a primary it connects anew, more and more rarely, and finds the moved address', async () => {
  const { clock, servers, leadsTo, counts, picture } = await started()
  servers.A = { role: 'replica' }
  await clock.advance(60_000)
  expect(counts.connections).toBeLessThan(80)
  Object.assign(leadsTo, { p: 'B', r1: 'A' })
  await clock.advance(5_000)
  servers.B = { role: 'primary', epoch: 2 }
  await clock.advance(1_000)
  expect(picture()).toEqual(['server B primary', 'server A replica'])
})

test('a primary that is read-only is polled on new connections, too', async () => {
  const { clock, servers, leadsTo, cluster } = await started()
  servers.A = { role: 'primary', isReadOnly: true }
  leadsTo.p = 'B'
  await clock.advance(5_000)
  expect(cluster.node('p').incarnation).toBe('server B')
})

test('an old connection does not overrule a newer one, but the address may move back', async () => {
  const { clock, cluster, leadsTo, connect, switchOver } = await started()
  const node = cluster.node('p')
  const answerOfA = (connectedAt: number) =>
    answer('replica', 100, clock.now(), { incarnation: 'server A', epoch: 2, connectedAt })
  switchOver()
  await clock.advance(1_000)
  leadsTo.p = 'B'
  connect('p')
  await clock.advance(1_000)

  cluster.observe(node, answerOfA(0))
  expect([node.incarnation, node.role]).toEqual(['server B', 'primary'])

  cluster.observe(node, answerOfA(clock.now()))
  expect([node.incarnation, node.role]).toEqual(['server A', 'replica'])
})

test('between two replicas, the latest answer counts, however old its connection is', async () => {
  const { clock, cluster } = await started()
  const node = cluster.node('r1')
  await clock.advance(1_000)

  cluster.observe(node, answer('replica', 100, clock.now(), { incarnation: 'server C' }))
  cluster.observe(node, answer('replica', 50, clock.now(), { incarnation: 'server B', connectedAt: 0 }))

  expect([node.incarnation, node.position.applied]).toEqual(['server B', 50n])
})

test('refused writes share one round of new connections', async () => {
  const { monitor, counts, leadsTo, switchOver, picture } = await started()
  switchOver()
  Object.assign(leadsTo, { p: 'B', r1: 'A' })
  await Promise.all([monitor.reconnect(), monitor.reconnect()])
  expect([monitor.reconnect(), counts.connections]).toEqual([undefined, 4])
  expect(picture()[1]).toBe('server A replica')
})

test.each([
  ['writer', 'p', 'r1'],
  ['reader', 'r1', 'p'],
])('names change places after a switchover, the %s first: one promotion stays one', async (_, first, second) => {
  const { clock, cluster, leadsTo, connect, picture, switchOver } = await started()
  switchOver()
  await clock.advance(1_000)
  expect(cluster.primary?.id).toBe('r1')
  const next: Record<string, Server> = { p: 'B', r1: 'A' }
  leadsTo[first] = next[first]!
  connect(first)
  await clock.advance(1_000)
  const refused = cluster.nodes.filter(({ usable }) => !usable)
  expect(refused.map(({ problem }) => problem?.reason)).toEqual([expect.stringContaining('leads to the same server')])
  leadsTo[second] = next[second]!
  await clock.advance(16_000)
  expect(picture()).toEqual(['server B primary', 'server A replica'])
  expect([cluster.primary?.id, cluster.timeline, cluster.decision]).toEqual(['p', T2, undefined])
})

test("the primary's address moves to a server that counted as a stray: writes follow the address", async () => {
  const { clock, cluster, servers, leadsTo, connect, picture } = await started()
  servers.B = { role: 'primary', epoch: 2 }
  await clock.advance(1_000)
  expect(cluster.node('r1').problem?.reason).toContain('is a stray')
  leadsTo.p = 'B'
  connect('p')
  await clock.advance(1_000)
  expect([picture(), cluster.timeline]).toEqual([['server B primary', 'server B unused'], T2])
})

test('of two addresses of the primary, the appointed one is used, and the other one when the first falls silent', async () => {
  const { clock, cluster, leadsTo, connect } = await started()
  leadsTo.r1 = 'A'
  connect('r1')
  cluster.appoint(cluster.node('r1'))
  await clock.advance(1_000)
  expect([cluster.primary?.id, cluster.node('p').usable]).toEqual(['r1', false])
  cluster.appoint(undefined)
  cluster.lose(cluster.node('r1'), { reason: 'is gone' })
  connect('p')
  expect([cluster.primary?.id, cluster.writable]).toEqual(['p', true])
})
