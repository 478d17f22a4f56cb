/** Server B was promoted at the replica's address `r`. Then the declared primary's address `p` follows it. */
import { describe, expect, test } from 'vitest'
import { answer, fallSilent, T2 } from '../../../test/core/fixtures.ts'
import { Cluster } from '../cluster/cluster.ts'
import type { Lease } from '../engine/engine.ts'
import { InFlight } from '../execution/in-flight.ts'
import { Node } from '../node/node.ts'
import type { Observation } from '../position/timeline.ts'

function afterPromotion(hasAuthority: boolean, declaredPrimary = true) {
  const cluster = new Cluster([{ id: 'p', declaredPrimary }, { id: 'r' }])
  const cuts: Lease[] = []
  const inFlight = new InFlight<Lease>(cluster, (_, lease) => void cuts.push(lease))
  let now = 0

  /** Returns the primary's address after the answer. */
  const poll = (id: string, other: Partial<Observation> = {}) => {
    now += 10
    cluster.observe(cluster.node(id), answer('primary', 100, now, { incarnation: 'B', epoch: 2, ...other }))
    return cluster.primary?.id
  }

  poll('p', { incarnation: 'A', epoch: 1 })
  poll('r', { role: 'replica', epoch: 1 })
  fallSilent(cluster, 'p')
  if (hasAuthority) cluster.appoint(cluster.node('r'))
  expect(poll('r')).toBe('r')

  const transaction: Lease = { incarnation: 'B', writes: T2, release() {} }
  inFlight.enter(cluster.node('r'), transaction, false)
  return { cluster, poll, cuts, transaction }
}

describe.each([
  ['without an authority', false],
  ['with an authority that names the other address', true],
])('two addresses of the primary, %s', (_, hasAuthority) => {
  test('the declared one takes over on the same timeline, and cuts no transaction', () => {
    const { cluster, poll, cuts } = afterPromotion(hasAuthority)

    expect([poll('p'), poll('r'), poll('p')]).toEqual(['p', 'p', 'p'])
    expect([cluster.writable, cluster.timeline, cluster.node('r').usable, cuts]).toEqual([true, T2, false, []])
  })

  test('if neither is declared, the one in use stays', () => {
    expect(afterPromotion(hasAuthority, false).poll('p')).toBe('r')
  })

  test('an answer without a position does not interrupt writes', () => {
    const { cluster, poll } = afterPromotion(hasAuthority)

    expect([poll('p', { applied: undefined }), cluster.writable]).toEqual(['r', true])
  })

  test('the other one serves while the declared one is silent, but not after one missed poll', () => {
    const { cluster, poll, cuts } = afterPromotion(hasAuthority)
    poll('p')

    cluster.lose(cluster.node('p'), { reason: 'is late' }, true)
    expect(poll('r')).toBe('p')

    fallSilent(cluster, 'p')
    expect([poll('r'), poll('p'), cluster.timeline, cuts]).toEqual(['r', 'p', T2, []])
  })

  test('a transaction at the former address is cut when the server is deposed', () => {
    const { cluster, poll, cuts, transaction } = afterPromotion(hasAuthority)
    poll('p')

    cluster.appoint(new Node({ id: 'elsewhere' }))
    expect(cuts).toEqual([transaction])
  })
})
