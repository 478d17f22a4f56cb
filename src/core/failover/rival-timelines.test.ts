import { expect, test } from 'vitest'
import { answer, clusterAt, promote, T2 } from '../../../test/core/fixtures.ts'
import type { Observation } from '../position/timeline.ts'

/** `r1` was promoted to timeline 2, and `r3` follows it. `decided`: the decision that `r1` has stored. */
function afterFailover(decided: number) {
  const cluster = clusterAt(100, 80, 70, 80)
  let now = 10
  const says = (id: string, role: Observation['role'], other: Partial<Observation>) => {
    now += 10
    const seen = answer(role, 500, now, { epoch: 2, ...other })
    cluster.observe(cluster.node(id), seen)
    return seen
  }
  promote(cluster, 'r1', answer('primary', 85, now, { epoch: 2 }))
  says('r1', 'primary', { decided })
  says('r3', 'replica', { decided })
  return { cluster, says, standby: cluster.node('r3') }
}

test.each([1, 0])(
  "a standby that is rebuilt from a second server with the primary's timeline serves nothing (decision %i)",
  decided => {
    const { cluster, says, standby } = afterFailover(decided)
    says('r2', 'primary', { decided: 0 })
    expect([cluster.primary?.id, standby.usable]).toEqual(['r1', true])
    const seen = says('r3', 'replica', { decided: 0, incarnation: 'life 2' })
    expect([cluster.primary?.id, standby.usable]).toEqual(['r1', false])
    expect(standby.problem?.reason).toMatch(/may follow r2/)
    // The same answer from behind a balanced address.
    expect(cluster.proves(seen, [{ lineage: T2, offset: 90n }])).toBe(false)
  },
)

test("a standby without the primary's decision is refused once the second server is seen, and until it has the decision", () => {
  const { cluster, says, standby } = afterFailover(1)
  says('r3', 'replica', { decided: 0, incarnation: 'life 2' })
  expect(standby.usable).toBe(true)
  says('r2', 'primary', { decided: 0 })
  expect(standby.usable).toBe(false)
  // The second server is rebuilt. Its standby still has its rows.
  says('r2', 'replica', { decided: 1, incarnation: 'life 2' })
  says('r3', 'replica', { decided: 0, incarnation: 'life 2' })
  expect([cluster.node('r2').usable, standby.usable]).toEqual([true, false])
  const seen = says('r3', 'replica', { decided: 1, incarnation: 'life 3' })
  expect([standby.usable, cluster.proves(seen, [{ lineage: T2, offset: 90n }])]).toEqual([true, true])
})

test('without a decision that distinguishes the two servers, a new standby serves when the second server takes no writes', () => {
  const { says, standby } = afterFailover(0)
  says('r2', 'primary', { decided: 0 })
  says('r2', 'replica', { decided: 0, incarnation: 'life 2' })
  says('r3', 'replica', { decided: 0, incarnation: 'life 2' })
  expect(standby.usable).toBe(true)
})
