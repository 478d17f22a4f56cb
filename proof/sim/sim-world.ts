/** The world in which a schedule runs: the simulation, the servers, routers and devices, and all records. */

import { Position } from '../../src/core/position/position.ts'
import { lineageOf } from '../../src/core/position/timeline.ts'
import { TOKEN_HEADER } from '../../src/http/protocol/carrier.ts'
import { memoryTokenStore } from '../../src/modes/sessions/store/token-store.ts'
import type { GaugeRecord, WrittenValue } from '../../src/testing/history/record.ts'
import { SimulatedCluster } from '../simulated/cluster.ts'
import { incarnationOf } from '../simulated/position-answers.ts'
import type { Server } from '../simulated/server.ts'
import { Simulation } from '../simulated/simulation.ts'
import type { ServerLook } from './actions.ts'
import { Device } from './device.ts'
import { grantOf } from './excuses.ts'
import { FailoverManager } from './failover-manager.ts'
import type { Assumption } from './fault-model.ts'
import { FillWatch } from './fill-watch.ts'
import {
  Flakiness,
  ForgetfulCacheStore,
  flakyCacheStore,
  flakyTokenStore,
  remoteTokenStore,
  SLOW_GET_MS,
  type Trouble,
} from './flaky-stores.ts'
import type { IssuedToken } from './forged-token.ts'
import { type Mix, mixesIn } from './mixes.ts'
import { OWN_RULES, Violations } from './own-rules.ts'
import { Recorder } from './recorder.ts'
import { isNumbered, timelineOf as numberedTimelineOf, ReusedNumbers } from './reused-numbers.ts'
import { MAX_WAITING, type Newest, READERS, RouterProcess } from './router-process.ts'
import type { Death, DevicePlan, Schedule, World } from './schedule.ts'
import { Tally } from './seed-report.ts'
import { SharedWriteLog } from './shared-write-log.ts'
import { SilentLosses } from './silent-losses.ts'
import type { ResponseHeaders } from './token-carrier.ts'
import type { Term } from './truth.ts'

/** An event that is not an operation, as text. */
export interface WorldEvent {
  readonly at: number
  readonly text: string
}

/** The most genuine tokens to keep for forgeries. */
const MAX_ISSUED = 16
/** The capacity of stores and caches. It is a little larger than the number of users and keys. */
export const MAX_KEPT = 64
/**
 * The network within a region. It is slower than most real networks: a waiting router asks once in each round trip, and fewer
 * queries leave more of the run for clients. In virtual time this hides no races, since they scale with the delays.
 */
const LOCAL = { delayMs: 0.5, jitterMs: 1.5 }
/** All routers share this secret. Its value does not matter. */
const SECRET = 'the secret that all routers of a simulated world share'

export class SimWorld {
  readonly plan: World
  readonly simulation: Simulation
  readonly cluster: SimulatedCluster
  readonly routers: readonly RouterProcess[]
  readonly devices: ReadonlyMap<string, Device>
  readonly recorder = new Recorder()
  readonly tally = new Tally()
  readonly excuse = grantOf(this.tally, () => this.broken)
  readonly manager: FailoverManager | undefined
  readonly violations = new Violations()
  readonly events: WorldEvent[] = []
  readonly fills = new FillWatch()
  readonly sharing = new SharedWriteLog()
  /** The failures of the shared stores. */
  readonly storeGets: Flakiness
  readonly storeRaises: Flakiness
  /** The routers that are cut off from the token store, by index. */
  readonly storeCuts = new Map<number, Trouble>()
  /** For each user, all positions that a remote token store has taken. */
  readonly storedUpTo = new Map<string, Position>()
  /** How often a router has given up setting the token store's mark. */
  unmarkedWrites = 0
  readonly cacheCalls: Flakiness
  readonly tokensIssued: IssuedToken[] = []
  /** The number of operations whose request never arrived, or found no running process. */
  unserved = 0
  /** The number of tokens that routers have refused. */
  refusals = 0
  readonly losses = new SilentLosses()
  readonly reused: ReusedNumbers
  /** Whether replicas may be out of use for good, because a primary has gone back in its numbers. */
  hasFallen = false
  /** The servers that routers should use. */
  readonly members: string[]
  changingMembers = false
  changingRoles = false
  /** Whether two failovers follow each other, and the second new primary never heard of the first. */
  promotesInTurn = false
  /** Whether replicas may have commits whose numbers the primary uses again. */
  hasLostTail = false
  /** Whether two servers have written at the same time, or an abandoned timeline has returned. */
  rivalHistories = false
  /** In the order of their ends. */
  readonly terms: Term[] = []
  /** The mixes on the replicas at each end of a server. */
  readonly #endedMixes: { readonly at: number; readonly mixes: readonly Mix[] }[] = []
  readonly #forgetful: ForgetfulCacheStore
  readonly #newDevice: (plan: DevicePlan) => Device
  #newDevices = 0

  constructor({ seed, world }: Schedule) {
    this.plan = world
    this.simulation = new Simulation(seed)
    const sleep = (ms: number) => this.simulation.sleep(ms)
    this.storeGets = new Flakiness(sleep, SLOW_GET_MS)
    this.storeRaises = new Flakiness(sleep)
    this.cacheCalls = new Flakiness(sleep)
    const now = () => this.simulation.now()
    this.members = world.nodes.map(({ id }) => id)
    const times = { positionLagMs: [0, world.positionLagMs] as const }
    this.cluster = new SimulatedCluster(this.simulation, {
      servers: world.nodes,
      network: { local: LOCAL },
      times,
      numbered: world.numbered,
    })
    this.manager = world.model === 'with an authority' ? new FailoverManager(this.cluster) : undefined
    const reused = new ReusedNumbers(this)
    this.reused = reused
    this.cluster.onServer = server => {
      server.onEnd = () => {
        this.#endedMixes.push({ at: now(), mixes: mixesIn(this.cluster) })
        this.endTerm(server)
      }
      if (isNumbered(server)) reused.watchServer(server)
    }
    for (const id of this.cluster.ids) this.cluster.onServer(this.cluster.server(id))
    this.cluster.balance(READERS, this.members.slice(1))
    this.cluster.primary?.markTable.create(Position.zero)
    const emptyStore = () => memoryTokenStore({ now, maxUsers: MAX_KEPT })
    const createStore = world.sharesWrites ? () => this.sharing.watch(emptyStore(), world.keys) : emptyStore
    const store = world.store && flakyTokenStore(createStore, now, this.storeGets, this.storeRaises)
    this.#forgetful = new ForgetfulCacheStore(now)
    const misled = (how: string) => this.violations.add('one-primary', `${OWN_RULES['one-primary']}; but ${how}`)
    const shared = { cluster: this.cluster, secret: SECRET, members: () => this.members, sleep, misled, reused }
    this.routers = world.routers.map((plan, i) => {
      const clock = this.simulation.clock(`router ${i + 1}`, { wallOffsetMs: plan.wallOffsetMs, rate: plan.rate })
      const watched = this.fills.watch(this.#forgetful, () => this.routers[i]!.running?.primaries.at(-1))
      const cacheStore = flakyCacheStore(watched, this.cacheCalls)
      const ownStore =
        store && world.store?.isRemote ? remoteTokenStore(store, () => this.storeCuts.get(i), this.storedUpTo) : store
      return new RouterProcess(`router-${i + 1}`, plan, clock, { ...shared, store: ownStore, cacheStore, manager: this.manager })
    })
    const random = this.simulation.random('devices')
    this.#newDevice = plan => new Device(plan, () => random.next())
    this.devices = new Map(world.devices.map(plan => [plan.id, this.#newDevice(plan)]))
  }

  /** The assumptions of the fault model that this world has broken so far. A world that is kept inside can claim none. */
  get broken(): readonly Assumption[] {
    if (this.plan.model !== undefined) return []
    const broken: Assumption[] = []
    if (this.plan.asyncCommit || this.hasFallen) broken.push('durability')
    if (this.rivalHistories || this.promotesInTurn) broken.push('one-timeline')
    if (this.plan.numbered?.gapChance) broken.push('commit-order')
    return broken
  }

  /** Records the last values of a server, if it takes writes. */
  endTerm({ id, system, lifeId, recovering }: Server): void {
    if (recovering) return
    this.terms.push({ incarnation: incarnationOf(system, lifeId), endedAt: this.simulation.now(), values: this.look(id)!.values })
  }

  /** A new device of the same user, without tokens. */
  newDeviceOf({ plan }: Device): Device {
    return this.#newDevice({ ...plan, id: `${plan.id}+${++this.#newDevices}` })
  }

  /** The session that a device's operations belong to: the user's with a token store, otherwise the device's own. */
  sessionOf({ id, user }: DevicePlan): string {
    return this.joinsDevices && user !== undefined ? user : id
  }

  /** Whether the devices of one user see each other's writes. */
  get joinsDevices(): boolean {
    return this.plan.store !== undefined
  }

  /** Makes the shared cache lose all its entries. */
  forgetCache(): void {
    this.#forgetful.forget()
    this.fills.forgotten()
  }

  kill(id: string, how: Death): void {
    const server = this.cluster.server(id)
    if (how !== 'stops' && !isNumbered(server)) this.losses.crashes(server)
    this.hasFallen ||= how !== 'stops' && isNumbered(server) && this.plan.asyncCommit && !server.recovering
    if (how === 'loses power') this.cluster.powerOff(id)
    else if (how === 'crashes') this.cluster.crash(id)
    else this.cluster.stop(id)
  }

  /** Restarts a server in its old role. */
  revive(id: string, behind = 0): void {
    this.cluster.restart(id, { behind })
    this.losses.comesBack(this.cluster.server(id))
  }

  /** The quantities with a bound, for the checker. */
  get gauges(): readonly GaugeRecord[] {
    return this.routers.map(({ id, mostWaiting }) => ({
      type: 'gauge',
      name: `reads that wait at ${id}`,
      value: mostWaiting,
      bound: MAX_WAITING,
    }))
  }

  /** The current life of each server. */
  readonly incarnations = (): ReadonlyMap<string, string> =>
    new Map(this.cluster.ids.map(id => [id, this.cluster.server(id).lifeId]))

  readonly look = (node: string): ServerLook | undefined => {
    if (!this.cluster.ids.includes(node)) return undefined
    const { lifeId: incarnation, data } = this.cluster.server(node)
    const values = new Map<string, string>()
    for (const [key, { value }] of data) values.set(key, value)
    return { incarnation, values }
  }

  /** The primary with the latest timeline. `undefined` while it is down: an older primary must not count as the newest then. */
  get newest(): Newest | undefined {
    const { cluster } = this
    const { latestTimeline, primary } = cluster
    const isLatest = primary && cluster.ids.every(id => cluster.server(id).wal.timeline <= primary.wal.timeline)
    if (!isLatest) return undefined
    return { id: primary.id, timeline: timelineWrittenBy(primary), incarnation: primary.lifeId, latestTimeline }
  }

  /**
   * Call this when a write begins. The returned function tells whether no primary of this history has logged all its values. Two
   * promotions may begin timelines of one number. Until a router renumbers one, neither is the older, and a standby or a token
   * speaks for both. One of them may be rebuilt before the write's answer arrives, so its log is kept.
   */
  watchLacks(timeline: string): (writes: readonly WrittenValue[]) => boolean {
    const logs = () =>
      this.cluster.ids
        .map(id => this.cluster.server(id))
        .filter(server => !server.recovering && timelineWrittenBy(server) === timeline)
        .map(({ wal }) => wal)
    const has = ({ records }: Server['wal'], value: string) =>
      records.some(({ versions }) => versions.some(each => each.value === value))
    const earlier = logs()
    return writes => ![...earlier, ...logs()].some(wal => writes.every(([, value]) => has(wal, value)))
  }

  /** Whether these writes are visible now on some server. */
  shows(writes: readonly WrittenValue[] = []): boolean {
    const shown = new Set(this.cluster.ids.flatMap(id => [...this.cluster.server(id).data.values()].map(({ value }) => value)))
    return writes.every(([, value]) => shown.has(value))
  }

  /** The mixes that a read can have met, if it began at `start` and ends now. A rebuild may have ended one in between. */
  mixesSince(start: number): readonly Mix[] {
    return [...this.#endedMixes.filter(({ at }) => at >= start).flatMap(({ mixes }) => mixes), ...mixesIn(this.cluster)]
  }

  note(text: string): void {
    this.events.push({ at: this.simulation.now(), text })
  }

  /** Keeps the tokens of a response for forgeries. */
  issued(response: ResponseHeaders, user: string | undefined): void {
    const text = response.get(TOKEN_HEADER)
    if (text === null) return
    this.tokensIssued.push({ text, user })
    if (this.tokensIssued.length > MAX_ISSUED) this.tokensIssued.shift()
  }

  readonly invalidated = (key: string, written: readonly WrittenValue[]): void => this.fills.invalidated(key, written)
}

function timelineWrittenBy(server: Server): string {
  return isNumbered(server) ? numberedTimelineOf(server) : lineageOf(server.system, server.timelineIdOf(server.wal.timeline))
}
