import { describe, expect, test } from 'vitest'
import { answer, fallSilent, SeparateServers, SYSTEM, T1 } from '../../../test/core/fixtures.js'
import type { NodeView } from '../node/node-view.js'

function withConfiguredPrimary() {
  const cluster = new SeparateServers([{ id: 'p', definesCluster: true }, { id: 'r' }])
  return { cluster, p: cluster.node('p'), r: cluster.node('r') }
}

describe('while the configured primary has not answered', () => {
  test('a writable server that was never promoted gets nothing', () => {
    const { cluster, p, r } = withConfiguredPrimary()
    fallSilent(cluster, 'p')
    cluster.observe(r, answer('primary', 100, 0, { system: '8' }))
    expect([cluster.primary, r.usable]).toEqual([undefined, false])
    expect(r.problem?.reason).toMatch(/never promoted.*configured primary p/)
    cluster.observe(p, answer('primary', 50, 1))
    expect(cluster.primary).toBe(p)
  })

  test('unless the operator has chosen it', () => {
    const { cluster, r } = withConfiguredPrimary()
    cluster.appoint(r, true)
    cluster.observe(r, answer('primary', 100, 0))
    expect(cluster.primary).toBe(r)
  })

  test('a promoted server takes over, until the configured one names another system', () => {
    const { cluster, p, r } = withConfiguredPrimary()
    cluster.observe(r, answer('primary', 100, 0, { system: '8', epoch: 2, decided: 3 }))
    expect(cluster.primary).toBe(r)
    cluster.observe(p, answer('primary', 50, 1))
    expect(cluster).toMatchObject({ primary: p, system: SYSTEM, timeline: T1 })
    expect(r.usable).toBe(false)
    cluster.observe(r, answer('primary', 100, 2, { system: '8', epoch: 2, decided: 3 }))
    expect([cluster.primary, r.usable]).toEqual([p, false])
  })

  test('a promoted server of the same system stays the primary when the configured one returns', () => {
    const { cluster, p, r } = withConfiguredPrimary()
    cluster.observe(r, answer('primary', 100, 0, { epoch: 2 }))
    cluster.observe(p, answer('primary', 50, 1))
    expect([cluster.primary, p.usable]).toEqual([r, false])
  })
})

describe('a new system behind the same addresses', () => {
  const GREEN = { system: '8', incarnation: 'green' }

  function running() {
    const all = withConfiguredPrimary()
    all.cluster.observe(all.p, answer('primary', 100, 0))
    all.cluster.observe(all.r, answer('replica', 100, 0))
    return all
  }

  test.each([
    ['p', 'r'],
    ['r', 'p'],
  ])('is used when %s and then %s name it', (...order) => {
    const { cluster, p, r } = running()
    const systems = order.map(id => {
      cluster.observe(cluster.node(id), answer(id === 'p' ? 'primary' : 'replica', 5, 10, GREEN))
      return cluster.system
    })
    expect(systems).toEqual([SYSTEM, '8'])
    expect([cluster.primary, cluster.writable, r.usable, cluster.log.newest]).toEqual([p, true, true, 5n])
    expect(cluster.verdict(T1, 1n)).toBe('foreign')
  })

  test('does not wait for a silent replica, but for one that has missed a single poll', () => {
    const { cluster, p, r } = running()
    cluster.observe(p, answer('primary', 5, 10, GREEN))
    cluster.lose(r, { reason: 'late' }, true)
    expect(cluster.writable).toBe(false)
    fallSilent(cluster, 'r')
    expect([cluster.system, cluster.writable, r.usable]).toEqual(['8', true, false])
  })

  test.each([['8'], ['8', '9']])('is left when a silent replica returns with the former system: %#', (...systems) => {
    const { cluster, p, r } = running()
    fallSilent(cluster, 'r')
    for (const system of systems) cluster.observe(p, answer('primary', 5, 10, { system, incarnation: system }))
    expect(cluster.writable).toBe(true)
    cluster.observe(r, answer('replica', 100, 20))
    expect([cluster.system, cluster.timeline, cluster.writable, r.usable]).toEqual([SYSTEM, T1, false, true])
    fallSilent(cluster, 'r')
    expect([cluster.system, cluster.writable]).toEqual([SYSTEM, false])
    fallSilent(cluster, 'p')
    cluster.observe(r, answer('primary', 100, 30, { epoch: 2 }))
    expect([cluster.primary, cluster.writable]).toEqual([r, true])
  })

  test.each(['rebuilt', 'removed'])('is used again when that replica is %s', how => {
    const { cluster, p, r } = running()
    fallSilent(cluster, 'r')
    cluster.observe(p, answer('primary', 5, 10, GREEN))
    cluster.observe(r, answer('replica', 100, 20))
    if (how === 'removed') cluster.remove(r)
    else cluster.observe(r, answer('replica', 5, 30, { ...GREEN, incarnation: 'copy' }))
    cluster.observe(p, answer('primary', 5, 40, GREEN))
    expect([cluster.system, cluster.writable]).toEqual(['8', true])
  })

  test('stays once a standby has named it', () => {
    const { cluster, p, r } = running()
    fallSilent(cluster, 'r')
    cluster.observe(p, answer('primary', 5, 10, GREEN))
    cluster.observe(r, answer('replica', 5, 20, { ...GREEN, incarnation: 'copy' }))
    cluster.observe(r, answer('replica', 100, 30))
    expect([cluster.system, cluster.writable, r.usable]).toEqual(['8', true, false])
  })

  test('does not give way to a deposed primary of the former system', () => {
    const { cluster, p, r } = withConfiguredPrimary()
    cluster.observe(p, answer('primary', 100, 0, { epoch: 2 }))
    fallSilent(cluster, 'r')
    cluster.observe(p, answer('primary', 5, 10, GREEN))
    cluster.observe(r, answer('primary', 50, 20))
    expect([cluster.system, cluster.writable]).toEqual([SYSTEM, false])
  })

  test('needs the configured primary', () => {
    const { cluster, r } = running()
    fallSilent(cluster, 'p')
    cluster.observe(r, answer('primary', 5, 10, GREEN))
    expect([cluster.system, r.usable]).toEqual([SYSTEM, false])
  })

  test('does not replace a promoted primary that is only silent', () => {
    const { cluster, p, r } = running()
    fallSilent(cluster, 'p')
    cluster.observe(r, answer('primary', 100, 10, { epoch: 2 }))
    cluster.observe(p, answer('primary', 5, 20, GREEN))
    fallSilent(cluster, 'r')
    expect([cluster.system, cluster.primary]).toEqual([SYSTEM, r])
  })
})

test('a primary that begins to refuse position queries stays the primary, without a position', () => {
  const { cluster, p, r } = withConfiguredPrimary()
  cluster.observe(p, answer('primary', 100, 0))
  cluster.observe(r, answer('replica', 100, 0))
  cluster.observe(p, answer('primary', undefined, 1, { system: '0', incarnation: 'plain', refusal: 'no' }))
  expect([cluster.primary, cluster.writable, cluster.reached.isZero, r.usable]).toEqual([p, true, true, false])
})

test.each([
  ['shop', true],
  ['staging', false],
])('a replica with another search path in the database %s may be promoted: %s', (database, takesOver) => {
  const { cluster, p, r } = withConfiguredPrimary()
  const view = (database: string): NodeView => ({ database, differenceFrom: () => 'another search path' })
  cluster.noteView(p, 'monitor', view('shop'))
  cluster.noteView(r, 'monitor', view(database))
  cluster.resume(() => {
    cluster.observe(p, answer('primary', 100, 0))
    cluster.observe(r, answer('replica', 100, 0))
  })
  expect(r.usable).toBe(false)
  fallSilent(cluster, 'p')
  cluster.observe(r, answer('primary', 100, 1, { epoch: 2 }))
  expect(cluster.primary === r).toBe(takesOver)
})
