/** The ways in which a provider's failover can go: a fault, and then four steps in some order. */
import type { Provider } from './provider.ts'

/** The servers, by their roles before the failover. */
export interface Roles {
  readonly primary: string
  readonly standby: string
}

type Action = (provider: Provider, roles: Roles) => Promise<void>

export const FAULTS = {
  shutdown: ({ cluster }, { primary }) => cluster.stop(primary),
  crash: ({ cluster }, { primary }) => cluster.kill(primary),
  silence: ({ cluster }, { primary }) => cluster.freeze(primary),
} satisfies Record<string, Action>

export const STEPS = {
  promote: ({ cluster }, { standby }) => cluster.promote(standby),
  rejoin: (provider, { primary }) => provider.rejoin(primary),
  writer: (provider, { standby }) => provider.move('writer', standby),
  reader: (provider, { primary }) => provider.move('reader', primary),
} satisfies Record<string, Action>

type Fault = keyof typeof FAULTS
type Step = keyof typeof STEPS

export interface Failover {
  /** Such as `crash: promote, rejoin, writer, reader`. */
  readonly name: string
  readonly fault: Fault
  readonly steps: readonly Step[]
}

/** The old primary is rebuilt from the new one, so it cannot rejoin before the promotion. That leaves 12 of the 24 orders. */
const ORDERS = permutations(Object.keys(STEPS) as Step[]).filter(steps => steps.indexOf('promote') < steps.indexOf('rejoin'))

export const FAILOVERS: readonly Failover[] = ORDERS.flatMap(steps =>
  (Object.keys(FAULTS) as Fault[]).map(fault => ({ name: `${fault}: ${steps.join(', ')}`, fault, steps })),
)

function permutations<T>(items: readonly T[]): T[][] {
  if (items.length === 0) return [[]]
  return items.flatMap(first => permutations(items.filter(item => item !== first)).map(rest => [first, ...rest]))
}
