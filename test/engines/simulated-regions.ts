/** For tests of simulated regions that take writes. */
import { SimulatedCluster } from '../../proof/simulated/cluster.ts'
import { type SimulatedDatabaseConfig, simulatedDatabase } from '../../proof/simulated/simulated-database.ts'
import type { SimulatedSession } from '../../proof/simulated/simulated-session.ts'
import { Simulation } from '../../proof/simulated/simulation.ts'
import { Subscription } from '../../proof/simulated/subscription.ts'
import { SECRET } from '../core/fixtures.ts'
import { passTime } from './simulated-world.ts'

interface RegionsOptions {
  /** See {@link Subscription}. Default true. */
  readonly waitsForStandbys?: boolean
}

interface ProcessOptions extends Partial<SimulatedDatabaseConfig> {
  /** The other regions that the process knows. Default: all. */
  readonly knows?: readonly string[]
}

/** Regions with a primary and one standby each. Every region subscribes to every other one. */
export function simulatedRegions<N extends string>(names: readonly N[], { waitsForStandbys = true }: RegionsOptions = {}) {
  const simulation = new Simulation(1)
  const { during, pass } = passTime(simulation)
  const create = (name: N, index: number) => {
    const servers = [`${name}-1`, `${name}-2`].map(id => ({ id, region: name }))
    return [name, new SimulatedCluster(simulation, { system: String(index + 1), servers })]
  }
  const clusters: Record<N, SimulatedCluster> = Object.fromEntries(names.map(create))
  const replaces = (arriving: string, present: string) => arriving > present
  const subscribe = (from: N, to: N) => [
    `${from} to ${to}`,
    new Subscription({ from: clusters[from], to: clusters[to], replaces, waitsForStandbys }),
  ]
  const replication: Record<`${N} to ${N}`, Subscription> = Object.fromEntries(
    names.flatMap(from => names.filter(to => to !== from).map(to => subscribe(from, to))),
  )
  const processIn = (name: N) => `app in ${name}`
  const changeNetwork = (change: 'cut' | 'heal', region: N, from: readonly N[]) => {
    const cluster = clusters[region]
    for (const id of cluster.ids) {
      for (const each of from) cluster[change](processIn(each), id)
    }
  }

  return {
    simulation,
    clusters,
    /** For example `replication['eu to us']`. */
    replication,
    during,
    pass,
    /** Starts a process with Tidemark in a region. */
    open: (name: N, { knows = names, ...config }: ProcessOptions = {}) => {
      const others = names.filter(other => other !== name && knows.includes(other))
      return during(() =>
        simulatedDatabase(clusters[name], {
          from: processIn(name),
          clock: simulation.clock(name),
          secret: SECRET,
          region: name,
          otherRegions: Object.fromEntries(others.map(other => [other, clusters[other]])),
          ...config,
        }),
      )
    },
    /** Processes in `from` cannot reach the servers of the region, until `heal`. Replication goes on. */
    cutOff: (region: N, ...from: readonly N[]) => changeNetwork('cut', region, from),
    heal: (region: N, ...from: readonly N[]) => changeNetwork('heal', region, from),
    /** The standby receives nothing from now on. `failOver` then loses what is written until then. */
    stopStandby: (region: N) => clusters[region].cut(`${region}-1`, `${region}-2`),
    /** The standby takes over. The old primary becomes its standby. */
    failOver: async (region: N) => {
      const cluster = clusters[region]
      const [primary, standby] = [`${region}-1`, `${region}-2`]
      cluster.crash(primary)
      cluster.promote(standby)
      cluster.heal(primary, standby)
      cluster.rejoin(primary)
      await pass(5_000)
    },
    /** Reads one value. */
    read: async (session: SimulatedSession, key: string) => (await during(() => session.read([key])))[0]!.value,
    write: (session: SimulatedSession, key: string, value: string) => during(() => session.write([[key, value]])),
    /** How long the work takes, in virtual milliseconds. */
    timed: async (work: () => Promise<unknown>) => {
      const startedAt = simulation.now()
      await during(work)
      return simulation.now() - startedAt
    },
  }
}

/** Two regions with a process each. */
export async function twoRegions(options?: RegionsOptions) {
  const world = simulatedRegions(['eu', 'us'], options)
  return { ...world, eu: await world.open('eu'), us: await world.open('us') }
}
