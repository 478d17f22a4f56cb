/**
 * Simulated servers, the network between them and their clients, and faults. `cluster.ts` adds replication. A fault
 * happens only when a test calls the method for it. Everything that follows from the fault depends only on the seed.
 */
import { FLAG, NAME, object } from '../../src/core/support/kinds.ts'
import { checkOptions, type Kinds } from '../../src/core/support/options.ts'
import { Connection } from './connection.ts'
import { type LinkDelay, Network, type NetworkOptions } from './network.ts'
import type { Random } from './random.ts'
import type { Server, ServerContext } from './server.ts'
import { SERVER_TIMES, type ServerTimes, type SimulatedServerSpec } from './server-process.ts'
import type { Simulation } from './simulation.ts'
import type { Version } from './wal.ts'

export interface ServerClusterOptions {
  /** Default: `a`, `b` and `c`. */
  readonly servers?: readonly SimulatedServerSpec[]
  /** How long messages take. */
  readonly network?: NetworkOptions
  /** How long the servers take for their work. */
  readonly times?: Partial<ServerTimes>
  /** The system identifier, which all servers of a PostgreSQL cluster share. Default `7000000000000000001`. */
  readonly system?: string
}

const OBJECT = object('an object')

export const SERVER_CLUSTER_OPTIONS: Kinds<ServerClusterOptions> = {
  servers: { expected: 'a list of servers', fits: value => Array.isArray(value) },
  network: OBJECT,
  times: OBJECT,
  system: NAME,
}

export const SERVER_CLUSTER_DEFAULTS = Object.freeze({
  servers: [{ id: 'a' }, { id: 'b' }, { id: 'c' }] as readonly SimulatedServerSpec[],
  system: '7000000000000000001',
})

/** The direction of a network fault between two processes. */
export interface DirectionOptions {
  /** Whether only messages from the first process to the second are affected. Default false: both directions. */
  readonly oneWay?: boolean
}

function isOneWay(options: DirectionOptions): boolean {
  checkOptions('the network', options, { oneWay: FLAG })
  return options.oneWay ?? false
}

export abstract class ServerCluster {
  readonly simulation: Simulation
  readonly network: Network
  /**
   * Every value that was ever committed for any key on any server, in the order of the commits. Includes values that
   * a crash or a failover has destroyed.
   */
  readonly versions: Version[] = []
  /** For each value: when readers could first see it on the server that wrote it. The map's keys are `key value`. */
  readonly shownAt = new Map<string, number>()
  /** Called when a server has written more of its log to disk. */
  readonly onFlush = new Set<() => void>()
  protected readonly servers = new Map<string, Server>()
  protected readonly context: ServerContext
  protected readonly system: string
  readonly #addresses = new Map<string, readonly string[]>()
  readonly #regions = new Map<string, string | undefined>()
  readonly #connections = new Map<string, Set<Connection>>()
  readonly #random: Random

  constructor(simulation: Simulation, options: ServerClusterOptions) {
    this.simulation = simulation
    this.system = options.system ?? SERVER_CLUSTER_DEFAULTS.system
    this.#random = simulation.random('cluster')
    this.network = new Network(simulation, process => this.#regions.get(process), options.network)
    this.context = {
      simulation,
      network: this.network,
      times: { ...SERVER_TIMES, ...options.times },
      serverOf: id => this.servers.get(id),
      committed: version => this.versions.push(version),
      shown: ({ key, value }) => this.shownAt.set(`${key} ${value}`, simulation.now()),
      flushed: () => {
        for (const listener of this.onFlush) listener()
      },
    }
  }

  get ids(): readonly string[] {
    return [...this.servers.keys()]
  }

  /** Returns a server, so that tests can look at its true state. Change it only by the cluster's methods. */
  server(id: string): Server {
    const server = this.servers.get(id)
    if (server === undefined) throw new RangeError(`no server "${id}"; there are ${this.ids.join(', ')}`)
    return server
  }

  /** Puts a process that is not a server into a region. Its links then have the delays of that region. */
  place(process: string, region: string | undefined): void {
    this.#regions.set(process, region)
  }

  /** Opens a connection from the process `from` to a server behind `address`. Each server's id is also an address. */
  connect(from: string, address: string): Connection {
    const ids = this.#addresses.get(address) ?? [address]
    const id = ids[this.#random.below(ids.length)]
    const connection = new Connection(this.network, from, this.server(id ?? address))
    this.#connectionsOf(from).add(connection)
    return connection
  }

  /** Makes an address lead to several servers. Each new connection goes to one of them, even if that server is down. */
  balance(address: string, ids: readonly string[]): void {
    for (const id of ids) this.server(id)
    this.#addresses.set(address, [...ids])
  }

  // Starts and ends of servers.

  /** The server's process crashes. Data that is not on disk is lost. Open connections end, and the host refuses new ones. */
  crash(id: string): void {
    this.note('crash', id)
    this.server(id).end('down', { lost: true })
  }

  /** The server's host loses its power. Data that is not on disk is lost. Clients are not notified, and get no responses. */
  powerOff(id: string): void {
    this.note('powerOff', id)
    this.server(id).end('dead', { lost: true })
  }

  /** Stops the server in an orderly way. All data is on disk, and clients are notified. */
  stop(id: string): void {
    this.note('stop', id)
    this.server(id).end('down', { lost: false })
  }

  /** Switches a server off permanently. Its host refuses all connections from now on. */
  removeServer(id: string): void {
    this.note('removeServer', id)
    this.server(id).end('down', { lost: true })
  }

  // Faults.

  /** Stops the server's process without ending it. It accepts connections and keeps all messages, but does not answer. */
  freeze(id: string): void {
    this.note('freeze', id)
    this.server(id).freeze()
  }

  /** Continues a frozen process. It handles all waiting messages in order, even if their senders have given up. */
  thaw(id: string): void {
    this.note('thaw', id)
    this.server(id).thaw()
  }

  pauseReplay(id: string): void {
    this.note('pauseReplay', id)
    this.server(id).pauseReplay(true)
  }

  resumeReplay(id: string): void {
    this.note('resumeReplay', id)
    this.server(id).pauseReplay(false)
  }

  /** A standby applies each record no earlier than `ms` after the primary wrote it (`recovery_min_apply_delay`). */
  delayReplay(id: string, ms: number): void {
    this.note('delayReplay', id, String(ms))
    this.server(id).applyDelayMs = ms
  }

  /** Cuts the network between `a` and `b`. No message is lost: as with TCP, all wait until {@link heal}. */
  cut(a: string, b: string, options: DirectionOptions = {}): void {
    this.note('cut', a, b)
    this.network.cut(a, b)
    if (!isOneWay(options)) this.network.cut(b, a)
  }

  /** Ends what {@link cut} began: the network between `a` and `b` works again, and the waiting messages arrive. */
  heal(a: string, b: string): void {
    this.note('heal', a, b)
    this.network.heal(a, b)
    this.network.heal(b, a)
  }

  /** From now on, every message between `a` and `b` takes `ms` longer. 0 ends this fault. */
  delay(a: string, b: string, ms: number, options: DirectionOptions = {}): void {
    this.note('delay', a, b, String(ms))
    this.network.link(a, b).extraMs = ms
    if (!isOneWay(options)) this.network.link(b, a).extraMs = ms
  }

  /** Sets the usual delay of messages between `a` and `b`, in place of the delay that follows from their regions. */
  setLink(a: string, b: string, delay: LinkDelay, options: DirectionOptions = {}): void {
    this.network.link(a, b).delay = delay
    if (!isOneWay(options)) this.network.link(b, a).delay = delay
  }

  /**
   * Makes the network between `a` and `b` unreliable. With the probability `chance`, a message breaks its connection
   * instead of arriving. So a request or its answer may be lost. 0 ends this fault.
   */
  unreliable(a: string, b: string, chance: number, options: DirectionOptions = {}): void {
    this.note('unreliable', a, b, String(chance))
    this.network.link(a, b).breakChance = chance
    if (!isOneWay(options)) this.network.link(b, a).breakChance = chance
  }

  /**
   * Breaks all connections from the process `from` to the server `id` at once. Without `id`, breaks those to all servers. All
   * messages in flight are lost.
   */
  reset(from: string, id?: string): void {
    this.note('reset', from, id ?? '')
    for (const connection of [...this.#connectionsOf(from)]) {
      if (id === undefined || connection.host.id === id) connection.reset('connection reset by peer')
    }
  }

  protected enter(server: Server): void {
    this.#regions.set(server.id, server.region)
    this.servers.set(server.id, server)
  }

  protected refuseTwice(id: string): void {
    if (this.servers.has(id)) throw new RangeError(`a server called "${id}" already exists`)
  }

  protected note(...fault: readonly string[]): void {
    this.simulation.note(fault.join(' '))
  }

  /** Returns the open connections of the process `from`, and forgets the broken ones. */
  #connectionsOf(from: string): Set<Connection> {
    let connections = this.#connections.get(from)
    if (connections === undefined) {
      connections = new Set()
      this.#connections.set(from, connections)
    }
    for (const connection of connections) if (connection.broken !== undefined) connections.delete(connection)
    return connections
  }
}
