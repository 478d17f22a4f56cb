/** A world with several regions: their servers, the replication between them, the processes and the travellers. */

import { ConfigurationError } from '../../../src/core/support/errors.ts'
import type { OperationRecord } from '../../../src/testing/history/record.ts'
import { SimulatedCluster } from '../../simulated/cluster.ts'
import type { ProcessClock } from '../../simulated/process-clock.ts'
import { type SimulatedDatabase, simulatedDatabase } from '../../simulated/simulated-database.ts'
import { Simulation } from '../../simulated/simulation.ts'
import { Subscription } from '../../simulated/subscription.ts'
import type { WalRecord } from '../../simulated/wal.ts'
import { grantOf } from '../excuses.ts'
import { FailoverManager } from '../failover-manager.ts'
import type { Assumption } from '../fault-model.ts'
import { Violations } from '../own-rules.ts'
import { Tally } from '../seed-report.ts'
import type { WorldEvent } from '../sim-world.ts'
import { REGION_RULES, type RegionRule } from './rules.ts'
import type { RegionPlan, RegionSchedule, RegionsPlan } from './schedule.ts'
import { type Surroundings, Traveller } from './traveller.ts'

/** All processes share this secret. Its value does not matter. */
const SECRET = 'the secret that all processes of all regions share'
const RESTART_PAUSE_MS = 100

/** A region: its servers, and one process of the application. */
export interface Region {
  readonly plan: RegionPlan
  /** The name of the process in the network. */
  readonly process: string
  readonly cluster: SimulatedCluster
  readonly manager: FailoverManager | undefined
  readonly clock: ProcessClock
  /** `undefined` while the process starts. */
  db: SimulatedDatabase | undefined
  /** Whether a fault changes the roles of its servers now. */
  isChanging: boolean
}

export class RegionsWorld implements Surroundings {
  readonly simulation: Simulation
  readonly regions: readonly Region[]
  readonly subscriptions: readonly Subscription[]
  readonly travellers: readonly Traveller[]
  readonly records: OperationRecord[] = []
  readonly events: WorldEvent[] = []
  readonly tally = new Tally()
  readonly excuse = grantOf(this.tally, () => this.broken)
  readonly violations = new Violations()
  /** Writes that a failover has cut off, as `key number`. */
  readonly #lost = new Set<string>()
  /** For each region that has had a failover: the log that its last one has kept. */
  readonly #kept = new Map<Region, ReadonlySet<WalRecord>>()
  /** Commits that were made between two failovers of their region, and kept by the second. */
  readonly #betweenFailovers: WalRecord[] = []
  readonly plan: RegionsPlan
  /** How many failovers there have been. */
  failovers = 0
  /** How many faults are under way now, and when the last one ended. */
  faults = 0
  lastFaultAt = Number.NEGATIVE_INFINITY

  constructor({ seed, world }: RegionSchedule) {
    const simulation = new Simulation(seed)
    this.simulation = simulation
    this.plan = world
    this.regions = world.regions.map((plan, i) => {
      const { name, servers, distanceMs, wallOffsetMs, rate } = plan
      const cluster = new SimulatedCluster(simulation, {
        servers: servers.map(id => ({ id, region: name })),
        system: `700000000000000000${i + 1}`,
        network: { remote: { delayMs: distanceMs, jitterMs: 5 } },
      })
      return {
        plan,
        process: `app in ${name}`,
        cluster,
        manager: world.authority && new FailoverManager(cluster),
        clock: simulation.clock(name, { wallOffsetMs, rate }),
        db: undefined,
        isChanging: false,
      }
    })
    this.subscriptions = this.regions.flatMap(({ cluster: to }) =>
      this.regions
        .filter(({ cluster: from }) => from !== to)
        .map(
          ({ cluster: from }) =>
            new Subscription({
              from,
              to,
              waitsForStandbys: world.waitsForStandbys,
              // The last write wins. Numbers only grow.
              replaces: (arriving, present) => Number(arriving) > Number(present),
            }),
        ),
    )
    this.travellers = world.travellers.map(({ id, guarantee }) => new Traveller(id, guarantee, this))
  }

  isLost(key: string, number: number): boolean {
    return this.#lost.has(`${key} ${number}`)
  }

  isSkippedUnseen(key: string, number: number): boolean {
    return this.#betweenFailovers.some(
      record =>
        record.versions.some(version => version.key === key && version.value === String(number)) &&
        this.subscriptions.some(subscription => subscription.hasSkipped(record)),
    )
  }

  /** The assumptions of the fault model that this world has broken so far. */
  get broken(): readonly Assumption[] {
    return !this.plan.waitsForStandbys && this.failovers > 0 ? ['standbys-first'] : []
  }

  complain(rule: RegionRule, words: string): void {
    this.violations.add(rule, `${REGION_RULES[rule]}; but ${words}`, [this.records.length])
  }

  note(text: string): void {
    this.events.push({ at: this.simulation.now(), text })
  }

  /** Starts the region's process. As long as no server can be used, a supervisor starts it again. */
  async start(region: Region): Promise<void> {
    const { plan, process, cluster, clock } = region
    const others = this.regions.filter(other => other !== region)
    while (region.db === undefined) {
      try {
        region.db = await simulatedDatabase(cluster, {
          from: process,
          clock,
          region: plan.name,
          otherRegions: Object.fromEntries(others.map(other => [other.plan.name, other.cluster])),
          authority: region.manager?.authority(),
          secret: SECRET,
          lostWrites: plan.lostWrites,
          failoverWaitMs: plan.failoverWaitMs,
          pollIntervalMs: plan.pollIntervalMs,
          logger: { warn: () => {} },
        })
      } catch (error) {
        if (!(error instanceof ConfigurationError)) throw error
        await this.simulation.sleep(RESTART_PAUSE_MS)
      }
    }
  }

  /** The subscription by which one region takes over the commits of another. */
  subscription(from: Region, to: Region): Subscription {
    return this.subscriptions.find(({ options }) => options.from === from.cluster && options.to === to.cluster)!
  }

  /** Notes the writes that the old primary of a region has, and the new one has not. */
  cutOff(region: Region, old: string, successor: string): void {
    this.failovers++
    const { wal } = region.cluster.server(successor)
    const kept = new Set(wal.records)
    const earlier = this.#kept.get(region)
    if (earlier !== undefined) this.#betweenFailovers.push(...wal.records.filter(record => !earlier.has(record)))
    this.#kept.set(region, kept)
    for (const record of region.cluster.server(old).wal.records) {
      if (!kept.has(record)) for (const { key, value } of record.versions) this.#lost.add(`${key} ${value}`)
    }
  }
}
