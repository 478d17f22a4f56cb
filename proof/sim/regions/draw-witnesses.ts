/** Draws requests that can show what a fault does to other regions. By chance alone, they would seldom meet the fault. */
import type { Random } from '../random.ts'
import type { RegionFault, VisitStep } from './schedule.ts'

type Failover = Extract<RegionFault, { readonly name: 'failover' }>

/** `at`: when the fault begins. `travellers` and `regions`: how many there are. */
export function drawWitnesses(random: Random, at: number, fault: RegionFault, travellers: number, regions: number): VisitStep[] {
  const visit = (traveller: number, after: number, region: number, action: VisitStep['action']): VisitStep => {
    return { kind: 'visit', at: at + Math.round(after), traveller, region, action, newDevice: false }
  }

  /**
   * While the standbys get no log, travellers write in the region. So other regions may get ahead of the standby that is
   * promoted. Then each traveller writes there again, and goes elsewhere.
   */
  const othersAhead = ({ region, behindMs }: Failover, elsewhere: number): VisitStep[] => {
    const before = Array.from({ length: random.int(1, 5) }, () =>
      visit(random.below(travellers), random.int(0, behindMs), region, 'write'),
    )
    const after = Array.from({ length: travellers }, (_, traveller) => {
      const begin = behindMs + random.int(1, 150)
      const action = random.pick(['read', 'write'] as const)
      return [visit(traveller, begin, region, 'write'), visit(traveller, begin + random.int(50, 400), elsewhere, action)]
    })
    return [...before, ...after.flat()]
  }

  /**
   * A write from elsewhere arrives in the region, but not on the standby that is promoted. Its author writes in the region
   * before it has arrived again.
   */
  const arrivesTwice = ({ region, behindMs }: Failover, elsewhere: number): VisitStep[] => [
    visit(0, behindMs * 0.1, elsewhere, 'write'),
    visit(0, behindMs * 0.7, region, 'read'),
    // The first attempt may find no primary yet.
    visit(0, behindMs + random.int(20, 100), region, 'write'),
    visit(0, behindMs + random.int(100, 250), region, 'write'),
    visit(0, behindMs + 251, elsewhere, 'read'),
  ]

  if (fault.name === 'failover' && fault.behindMs > 0) {
    const elsewhere = (fault.region + random.int(1, regions - 1)) % regions
    return random.chance(0.6) ? othersAhead(fault, elsewhere) : arrivesTwice(fault, elsewhere)
  }
  if (fault.name === 'pause' && regions === 3) {
    // The second traveller sees a write of the first in the third region, and then looks for it where it cannot arrive.
    const [from, to] = fault.between
    const third = 3 - from - to
    return [visit(0, 1, from, 'write'), visit(1, fault.ms * 0.4, third, 'follow'), visit(1, fault.ms * 0.9, to, 'follow')]
  }
  return []
}
