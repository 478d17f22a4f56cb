import { describe, expect, test } from 'vitest'
import { answer, fallSilent, SeparateServers, SYSTEM, T1 } from '../../../test/core/fixtures.ts'
import type { NodeView } from '../node/node-view.ts'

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

describe('without a configured primary', () => {
  const ANSWERS = {
    primary: answer('primary', 100, 0),
    standby: answer('replica', 100, 0),
    importer: answer('primary', 100, 0, { isSubscriber: true }),
    logical: answer('primary', 500, 0, { system: '8', isSubscriber: true }),
    stranger: answer('primary', 500, 0, { system: '9' }),
    strangersStandby: answer('replica', 500, 0, { system: '9' }),
  }
  type Id = keyof typeof ANSWERS

  function started(answering: Id[], silent: Id[] = []) {
    const cluster = new SeparateServers([...answering, ...silent].map(id => ({ id })))
    const hear = (id: Id) => cluster.observe(cluster.node(id), ANSWERS[id])
    cluster.resume(() => {
      answering.forEach(hear)
      for (const id of silent) fallSilent(cluster, id)
    })
    return { cluster, hear }
  }

  test.each<[Id[], Id[], Id | undefined]>([
    [['logical', 'primary'], [], 'primary'],
    [['stranger', 'primary', 'standby'], [], 'primary'],
    [['logical', 'importer', 'standby'], [], 'importer'],
    [['strangersStandby', 'primary'], [], 'primary'],
    [['primary'], ['standby'], 'primary'],
    [['importer'], [], 'importer'],
    [['logical'], ['primary'], undefined],
    [['stranger', 'standby'], ['primary'], undefined],
    [['stranger', 'primary'], [], undefined],
    [['stranger', 'importer', 'standby'], [], undefined],
  ])('%j answer and %j do not: the primary is %s', (answering, silent, primary) => {
    for (const order of [answering, answering.toReversed()]) expect(started(order, silent).cluster.primary?.id).toBe(primary)
  })

  test('a logical replica gets nothing until the primary answers, also after a poll that does not tell of subscriptions', () => {
    const { cluster, hear } = started(['logical'], ['primary'])
    cluster.observe(cluster.node('logical'), answer('primary', 500, 1, { system: '8' }))
    expect(cluster.dispute).toMatch(/logical accepts writes, but may be a logical replica of primary/)
    hear('primary')
    expect([cluster.primary?.id, cluster.dispute, cluster.node('logical').usable]).toEqual(['primary', undefined, false])
  })

  test('a dispute names both servers, and ends when one is chosen or removed', () => {
    const [{ cluster }, other] = [started(['stranger', 'primary']), started(['stranger', 'primary']).cluster]
    expect(cluster.dispute).toMatch(/stranger and primary belong to different systems/)
    cluster.appoint(cluster.node('primary'), true)
    other.remove(other.node('stranger'))
    for (const each of [cluster, other]) expect([each.primary?.id, each.writable]).toEqual(['primary', true])
  })

  test('the server in use gives way to a primary with a standby, but not to a lone server', () => {
    const { cluster, hear } = started(['stranger'], ['primary', 'standby'])
    hear('primary')
    expect(cluster.primary?.id).toBe('stranger')
    hear('standby')
    expect([cluster.primary?.id, cluster.writable]).toEqual(['primary', true])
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
