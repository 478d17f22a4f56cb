/**
 * A simulated PostgreSQL cluster: the primary writes the log, and the standbys follow it. Its methods cause the
 * faults that a real cluster can have, for example a failover.
 */
import { object } from '../../src/core/support/kinds.ts'
import { checkOptions, withDefaults } from '../../src/core/support/options.ts'
import { NumberedServer, type NumberingOptions } from './numbered-server.ts'
import type { Geometry } from './protocol.ts'
import { Server } from './server.ts'
import { SERVER_CLUSTER_DEFAULTS, SERVER_CLUSTER_OPTIONS, ServerCluster, type ServerClusterOptions } from './server-cluster.ts'
import type { SimulatedServerSpec } from './server-process.ts'
import type { Simulation } from './simulation.ts'
import { Wal } from './wal.ts'

/** The options of a simulated cluster. The first server in the list is the primary. */
export interface SimulatedClusterOptions extends ServerClusterOptions {
  /** The sizes of the log's pages and segments. Default: 1 kB and 16 kB. */
  readonly geometry?: Geometry
  /** Makes the servers assign GTIDs to their commits, as MySQL does. Default: they have one log, as PostgreSQL has. */
  readonly numbered?: NumberingOptions | undefined
}

export const SIMULATED_CLUSTER_DEFAULTS = Object.freeze({
  ...SERVER_CLUSTER_DEFAULTS,
  geometry: { blockSize: 1024, segmentSize: 16 * 1024, origin: 1n << 60n } as Geometry,
})

interface RebuildOptions {
  /** How old the copy is, in ms. Default 0. */
  readonly ageMs?: number
  /** The server that is copied. Default: the primary. */
  readonly from?: string
  /** Whether a server that numbers its commits gets a new name for its own. Default false. */
  readonly isRenamed?: boolean
}

export class SimulatedCluster extends ServerCluster {
  /** Ids of servers that were promoted by mistake. Tests add them, so that `primary` ignores these servers. */
  readonly strays = new Set<string>()
  readonly #geometry: Geometry
  readonly #numbered: NumberingOptions | undefined
  #latestTimeline = 1
  /** Called for each server that is added after the start. */
  onServer: (server: Server) => void = () => {}

  constructor(simulation: Simulation, options: SimulatedClusterOptions = {}) {
    checkOptions('SimulatedCluster', options, {
      ...SERVER_CLUSTER_OPTIONS,
      geometry: object('an object'),
      numbered: object('an object'),
    })

    super(simulation, options)
    const { servers, geometry } = withDefaults(SIMULATED_CLUSTER_DEFAULTS, options)
    this.#geometry = geometry
    this.#numbered = options.numbered
    for (const [index, spec] of servers.entries()) {
      const server = this.#create(spec, index > 0)
      server.receiver.upstream = index > 0 ? servers[0]!.id : undefined
      server.start()
    }
  }

  /** The highest timeline number so far, even if no server writes that timeline any more. */
  get latestTimeline(): number {
    return this.#latestTimeline
  }

  /**
   * The running primary with the latest timeline. Ignores servers that were promoted by mistake. If several servers
   * write that timeline, returns the one with the longest log.
   */
  get primary(): Server | undefined {
    let best: Server | undefined
    for (const server of this.servers.values()) {
      if (server.recovering || server.state !== 'running' || this.strays.has(server.id)) continue
      const isLater = best === undefined || server.wal.timeline > best.wal.timeline
      if (isLater || (server.wal.timeline === best?.wal.timeline && server.wal.end > best.wal.end)) best = server
    }
    return best
  }

  /**
   * Returns each key with its value on the present primary. The simulation tests give these values to the history
   * checker. A write that did not lead to them is lost.
   */
  finalValues(): ReadonlyMap<string, string> {
    return new Map([...(this.primary?.data.values() ?? [])].map(({ key, value }) => [key, value]))
  }

  /**
   * Restarts the server with its data on disk, in its former role. If the server is running, it crashes first.
   *
   * A restarted standby applies its log again, and may answer reads before it has finished. `behind`: how many of the
   * records that it had applied before the restart are missing at that moment. Default 0.
   */
  restart(id: string, { behind = 0 }: { readonly behind?: number } = {}): void {
    const server = this.server(id)
    this.note('restart', id)
    const consistent = Math.max(0, server.applied - behind)
    server.end('down', { lost: true })
    server.start(consistent)
  }

  /**
   * Replaces the server's data by a copy of the data that the server `from` had `ageMs` ago. Then starts the server
   * again, as a standby of `from`.
   */
  rebuild(id: string, { ageMs = 0, from = this.primary?.id, isRenamed = false }: RebuildOptions = {}): void {
    const server = this.server(id)
    const source = this.server(from ?? '(there is no primary)')
    if (source === server) throw new RangeError(`${id} cannot be rebuilt from itself`)

    this.note('rebuild', id, source.id, String(ageMs))
    server.end('down', { lost: true })
    const before = this.simulation.now() - ageMs
    const onDisk = source.wal.countUpTo(source.flushed)
    let count = 0
    while (count < onDisk && source.wal.records[count]!.insertedAt <= before) count++
    server.wal = source.wal.copy(count)
    server.flushed = server.wal.end
    server.recovering = true
    if (isRenamed && server instanceof NumberedServer) server.name = server.lifeId
    this.strays.delete(id)
    server.receiver.upstream = source.id
    server.start()
  }

  /** The server's host loses its power, and with it the last `commits` of its log, which replicas may have. */
  loseTail(id: string, commits: number): void {
    this.powerOff(id)
    const server = this.server(id)
    const first = server.wal.records.filter(({ versions }) => versions.length > 0).slice(-commits)[0]
    if (first !== undefined) server.wal.truncate(first.end - 1)
    server.flushed = server.wal.end
  }

  /** Copies the present primary's data to an old primary, or to a standby that cannot follow. The server is a standby then. */
  rejoin(id: string): void {
    this.rebuild(id)
  }

  /**
   * Makes a standby a primary. It keeps everything that it has received, and begins a new timeline. The old primary keeps
   * running. The other standbys keep their upstream server until you call {@link follow}.
   *
   * The new timeline's number is one more than any server has used: the servers find the used numbers in a log
   * archive that they share. `archive: false`: there is no archive, and the server adds one to the number of its own
   * timeline. Then two promoted servers may take the same number.
   */
  promote(id: string, { archive = true }: { readonly archive?: boolean } = {}): void {
    const server = this.server(id)
    if (server.state !== 'running' || !server.recovering) return
    this.note('promote', id)
    server.whenAwake(() => {
      if (server.state === 'running' && server.recovering) server.promote(this.#nextTimeline(archive ? undefined : server))
    })
  }

  /** Makes the standby receive the log from `upstream`. It receives nothing if it has applied records that `upstream` lacks. */
  follow(id: string, upstream: string): void {
    this.note('follow', id, upstream)
    this.server(upstream)
    this.server(id).receiver.followServer(upstream)
  }

  /** Cuts the standby off from the log until you call {@link follow}. Meanwhile it cannot report its timeline. */
  detach(id: string): void {
    this.note('detach', id)
    this.server(id).receiver.followServer(undefined)
  }

  /** Adds an empty standby. It copies the log from the server `upstream`. Default: the present primary. */
  addServer(spec: SimulatedServerSpec, upstream = this.primary?.id): void {
    this.refuseTwice(spec.id)
    this.note('addServer', spec.id)
    const server = this.#create(spec, true)
    server.receiver.upstream = upstream
    server.start()
  }

  #create(spec: SimulatedServerSpec, recovering: boolean): Server {
    const Kind = this.#numbered === undefined ? Server : NumberedServer
    const server = new Kind(this.context, spec, this.system, new Wal(this.#geometry), recovering)
    if (server instanceof NumberedServer) server.options = this.#numbered!
    this.enter(server)
    this.onServer(server)
    return server
  }

  #nextTimeline(known: Server | undefined): number {
    const next = known === undefined ? this.#latestTimeline + 1 : known.wal.timeline + 1
    this.#latestTimeline = Math.max(this.#latestTimeline, next)
    return next
  }
}
