/**
 * Plans the faults: kinds, order, targets and durations. The plan depends only on the seed. The real cluster's behaviour does
 * not: a promotion takes a different time on each machine, and meets different requests.
 */
import { dealRounds, type Planned, type RoundOf } from './deal-rounds.ts'

/** Where a fault happens. Nodes are named by role, since earlier promotions decide which server is the primary. */
export type Target = 'primary' | 'replica 1' | 'replica 2' | 'router 1' | 'router 2' | 'router 3' | 'cluster'

const REPLICAS: readonly Target[] = ['replica 1', 'replica 2']
const NODES: readonly Target[] = ['primary', ...REPLICAS]
const ROUTERS: readonly Target[] = ['router 1', 'router 2', 'router 3']

/** Every kind of fault, with its possible targets. */
export const FAULT_TARGETS = {
  kill: NODES,
  freeze: NODES,
  pause: REPLICAS,
  lag: REPLICAS,
  deafen: REPLICAS,
  delay: NODES,
  cut: NODES,
  halfOpen: NODES,
  promote: ['cluster'],
  promoteBehind: ['cluster'],
  promoteStray: ['cluster'],
  backUpStray: ['cluster'],
  promoteTwice: ['cluster'],
  switchBack: ['cluster'],
  moveAddress: ['cluster'],
  lateName: ['cluster'],
  rebuild: REPLICAS,
  fillPools: ROUTERS,
  restartRouter: ROUTERS,
  killRouter: ROUTERS,
} as const satisfies Record<string, readonly Target[]>

export type FaultKind = keyof typeof FAULT_TARGETS

export const FAULT_KINDS = Object.keys(FAULT_TARGETS) as FaultKind[]

export const movesAddresses = (kind: FaultKind): boolean => kind === 'moveAddress' || kind === 'lateName'

export type PlannedFault = Planned<FaultKind, Target>
export type Round = RoundOf<FaultKind, Target>

/** Generates rounds without end. The same seed always gives the same rounds. */
export function* schedule(seed: number, kinds: readonly FaultKind[] = FAULT_KINDS): Generator<Round, never> {
  const rounds = dealRounds(seed, kinds, { targets: FAULT_TARGETS, collide, mostInARound: 3, holdMs: [1_000, 4_000] })
  for (;;) yield rounds.next().value.map(prolonged)
}

/** Writes skip a replica only after some 3.5 s of trouble. So half of the replicas' faults last for 5 to 8 s. */
function prolonged(fault: PlannedFault): PlannedFault {
  return REPLICAS.includes(fault.target) && fault.holdMs >= 2_500 ? { ...fault, holdMs: 2 * fault.holdMs } : fault
}

type Placed = Pick<PlannedFault, 'kind' | 'target'>

/**
 * Whether two faults must not overlap:
 *
 * - Two faults on the same node: the kit cannot pause a stopped node.
 * - A promotion and any fault on a node or its link. During a promotion, two servers are primaries. A router that can reach only
 * the old   one would have to take it for the primary.
 * - A rebuild of a replica and a stopped or frozen primary: the copy needs a primary that answers.
 * - A moving address and a router that starts: it may find two addresses of one server, and then uses only one.
 * - A stray that is backed up and a router that starts: only a process that was polling is sure to keep the primary.
 */
function collide(a: Placed, b: Placed): boolean {
  if (a.target === b.target) return true
  const starts = ({ kind }: Placed) => kind === 'restartRouter' || kind === 'killRouter'
  const needsWatch = ({ kind }: Placed) => movesAddresses(kind) || kind === 'backUpStray'
  if ((needsWatch(a) && starts(b)) || (needsWatch(b) && starts(a))) return true
  const isNode = ({ target }: Placed) => NODES.includes(target)
  if (a.target === 'cluster') return isNode(b)
  if (b.target === 'cluster') return isNode(a)
  const stops = ({ kind, target }: Placed) => target === 'primary' && (kind === 'kill' || kind === 'freeze')
  return (a.kind === 'rebuild' && stops(b)) || (b.kind === 'rebuild' && stops(a))
}
