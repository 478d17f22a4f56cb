/** The world in which a schedule runs: the simulation, the servers, routers and devices, and all records. */
import { lineageOf } from '../../src/core/position/lineage.js'
import { memoryTokenStore } from '../../src/core/session/token-store.js'
import { SimulatedCluster } from '../../src/engines/simulated/cluster.js'
import type { Server } from '../../src/engines/simulated/server.js'
import { Simulation } from '../../src/engines/simulated/simulation.js'
import { TOKEN_HEADER } from '../../src/http/carrier.js'
import type { AskedGuarantee, GaugeRecord, WrittenValue } from '../../src/testing/history/record.js'
import type { ServerLook } from './actions.js'
import { Device } from './device.js'
import { FillWatch } from './fill-watch.js'
import { Flakiness, ForgetfulCacheStore, flakyCacheStore, flakyTokenStore, SLOW_GET_MS } from './flaky-stores.js'
import type { IssuedToken } from './forged-token.js'
import { type Mix, mixesIn } from './mixes.js'
import { OWN_RULES, Violations } from './own-rules.js'
import { Recorder, type Trusted, type Values } from './recorder.js'
import { isNumbered, lineageOf as numberedLineageOf, ReusedNumbers } from './reused-numbers.js'
import { MAX_WAITING, type Newest, READERS, RouterProcess, type Running } from './router-process.js'
import type { Death, DevicePlan, Schedule, World } from './schedule.js'
import { Tally } from './seed-report.js'
import { SilentLosses } from './silent-losses.js'
import type { ResponseHeaders } from './token-carrier.js'

/** An event that is not an operation, as text. */
export interface WorldEvent {
  readonly at: number
  readonly text: string
}

/** An end of a server that took writes, with its last values. */
export interface EndedWriter {
  readonly id: string
  readonly at: number
  readonly values: Values
}

/** The most genuine tokens to keep for forgeries. */
const MAX_ISSUED = 16
/** The capacity of stores and caches. It is a little larger than the number of users and keys. */
export const MAX_KEPT = 64
/**
 * The network within a region. It is slower than most real networks: a waiting router asks once in each round trip, and fewer
 * questions leave more of the run for clients. In virtual time this hides no races, since they scale with the delays.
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
  readonly violations = new Violations()
  readonly events: WorldEvent[] = []
  readonly fills = new FillWatch()
  /** The failures of the shared stores. */
  readonly storeGets: Flakiness
  readonly storeRaises: Flakiness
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
  /** Whether two servers have written at the same time. */
  rivalHistories = false
  /** In the order of their ends. */
  readonly endedWriters: EndedWriter[] = []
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
    const reused = new ReusedNumbers(this)
    this.reused = reused
    this.cluster.onServer = server => {
      const { id } = server
      server.onEnd = () => {
        this.#endedMixes.push({ at: now(), mixes: mixesIn(this.cluster) })
        if (!server.recovering) this.endedWriters.push({ id, at: now(), values: this.look(id)!.values })
      }
      if (isNumbered(server)) reused.watchServer(server)
    }
    for (const id of this.cluster.ids) this.cluster.onServer(this.cluster.server(id))
    this.cluster.balance(READERS, this.members.slice(1))
    const createStore = () => memoryTokenStore({ now, maxUsers: MAX_KEPT })
    const store = world.store && flakyTokenStore(createStore, now, this.storeGets, this.storeRaises)
    this.#forgetful = new ForgetfulCacheStore(now)
    const misled = (how: string) => this.violations.add('one-primary', `${OWN_RULES['one-primary']}; but ${how}`)
    const shared = { cluster: this.cluster, secret: SECRET, store, members: () => this.members, sleep, misled, reused }
    this.routers = world.routers.map((plan, i) => {
      const clock = this.simulation.clock(`router ${i + 1}`, { wallOffsetMs: plan.wallOffsetMs, rate: plan.rate })
      const watched = this.fills.watch(this.#forgetful, () => this.valuesOnRightPrimary(this.routers[i]!))
      const cacheStore = flakyCacheStore(watched, this.cacheCalls)
      return new RouterProcess(`router-${i + 1}`, plan, clock, { ...shared, cacheStore })
    })
    const random = this.simulation.random('devices')
    this.#newDevice = plan => new Device(plan, () => random.next())
    this.devices = new Map(world.devices.map(plan => [plan.id, this.#newDevice(plan)]))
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
  readonly lives = (): ReadonlyMap<string, string> => new Map(this.cluster.ids.map(id => [id, this.cluster.server(id).lifeId]))

  readonly look = (node: string): ServerLook | undefined => {
    if (!this.cluster.ids.includes(node)) return undefined
    const { lifeId: life, data } = this.cluster.server(node)
    const values = new Map<string, string>()
    for (const [key, { value }] of data) values.set(key, value)
    return { life, values }
  }

  /**
   * Call this when a read begins, and the returned function when its server has answered. That gives the values of the server
   * that the router takes for the primary, for {@link excludeMisledReads}. A router that has changed its primary meanwhile is
   * bound by the new one.
   *
   * A server misleads only if it took writes at a time that the read may stand for: a standby, or a server that had died
   * before, excuses nothing. A read with commit wait may use what the primary told up to one bound before the read began.
   */
  watchTrusted({ db }: Running, asked: AskedGuarantee): Trusted {
    const first = db.core.cluster.primary?.id
    const since = this.simulation.now() - (asked === 'commit-wait' ? this.plan.commitWait!.seenAfterMs : 0)
    return () => {
      const id = db.core.cluster.primary?.id ?? first
      // The second primary may appear while the read waits.
      if (id === undefined || (this.plan.latest === undefined && !(this.joinsDevices && this.rivalHistories))) return []
      const { state, recovering } = this.cluster.server(id)
      const ended = this.endedWriters.filter(each => each.id === id && each.at >= since).map(({ values }) => values)
      return state === 'running' && !recovering ? [...ended, this.look(id)!.values] : ended
    }
  }

  /** The primary with the latest timeline. `undefined` while it is down: an older primary must not count as the newest then. */
  get newest(): Newest | undefined {
    const { cluster } = this
    const { latestTimeline, primary } = cluster
    const isLatest = primary && cluster.ids.every(id => cluster.server(id).wal.timeline <= primary.wal.timeline)
    if (!isLatest) return undefined
    return { id: primary.id, lineage: lineageWrittenBy(primary), life: primary.lifeId, latestTimeline }
  }

  /**
   * Call this when a write begins. The returned function tells whether no primary of this history has logged all its values. Two
   * promotions may begin timelines of one number. Until a router renumbers one, neither is the older, and a standby or a token
   * speaks for both. One of them may be rebuilt before the write's answer arrives, so its log is kept.
   */
  watchLacks(lineage: string): (writes: readonly WrittenValue[]) => boolean {
    const logs = () =>
      this.cluster.ids
        .map(id => this.cluster.server(id))
        .filter(server => !server.recovering && lineageWrittenBy(server) === lineage)
        .map(({ wal }) => wal)
    const has = ({ records }: Server['wal'], value: string) =>
      records.some(({ versions }) => versions.some(each => each.value === value))
    const earlier = logs()
    return writes => ![...earlier, ...logs()].some(wal => writes.every(([, value]) => has(wal, value)))
  }

  /**
   * The values that a router's primary shows now, for {@link isLetGo} and {@link isInDoubtElsewhere}. `undefined` if that is
   * not the cluster's right primary: what an older history lacks excuses nothing.
   */
  valuesOnRightPrimary({ primary }: RouterProcess): Values | undefined {
    if (primary === undefined || primary !== this.cluster.primary?.id) return undefined
    return this.look(primary)?.values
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

function lineageWrittenBy(server: Server): string {
  return isNumbered(server) ? numberedLineageOf(server) : lineageOf(server.system, server.epochOf(server.wal.timeline))
}
