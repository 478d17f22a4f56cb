/** Draws faults that outlast a lease, so that replicas leave the in-sync set and return. They overlap, and hit routers one by one. */
import { LEASE_MS } from '../../src/modes/commit-wait/entry.ts'
import type { Random } from './random.ts'
import type { Fault, Step, World } from './schedule.ts'

export const IN_SYNC_MS = 3 * LEASE_MS

export function drawInSyncFaults(random: Random, world: World, from: number): Step[] {
  const { boundMs } = world.commitWait!
  const target = random.int(0, 3)
  const steps: Step[] = []
  const add = (afterMs: number, fault: Fault) => steps.push({ kind: 'fault', at: from + afterMs, fault })
  const long = () => random.int(1.2 * LEASE_MS, 2 * LEASE_MS)
  // With less lag than the bound, a replica has the readers' positions, and lacks a write that has skipped it.
  add(0, { name: 'delay-replay', target, delayMs: boundMs / 3, ms: IN_SYNC_MS })
  if (random.chance(0.3)) add(0, { name: 'pause-replay', target, ms: random.int(LEASE_MS / 2, LEASE_MS) })
  for (const router of world.routers.keys()) {
    const at = random.int(0, LEASE_MS)
    const kind = random.weighted({ unlist: world.quorums ? 0 : 4, replica: 2, primary: 1, none: 3 })
    if (kind === 'unlist') add(at, { name: 'unlist', router, target, ms: long() })
    else if (kind !== 'none')
      add(at, { name: 'cut', router, target: kind === 'primary' ? kind : target, oneWay: false, ms: long() })
    if (random.chance(0.5)) add(random.int(0, IN_SYNC_MS), { name: 'lose-entry', nth: router, isTold: random.chance(0.5) })
    if (random.chance(0.15)) add(random.int(0, IN_SYNC_MS), { name: 'router-restart', router })
  }
  return steps
}
