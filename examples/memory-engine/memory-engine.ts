/**
 * A complete engine, as a model for your own. docs/reference/engine.md lists the types, and their doc comments have the contracts.
 *
 * ## 1. Where is a server?
 *
 * Answer with an `Observation`. Three things are easy to get wrong:
 *
 * - If you need two queries, read `applied` *before* the `epoch`: a replica could change its timeline between them.
 * - In doubt, use a new `incarnation`. That costs one position query, while an old value could make a reader miss a write.
 * - Use `undefined` for everything that you do not know. It means "not caught up" and is always safe.
 *
 * The primary must report a position that replicas *reach* when no more writes come. Some databases
 * report the place of the next record (PostgreSQL does at the start of a page). Then round down to the
 * end of the last record. Otherwise reads on an idle system wait for ever.
 *
 * ## 2. Connections
 *
 * Ask the server on each new connection, before its first use, as `Lease` describes.
 * A server may come back from an older copy of itself, long before the monitor notices. So you may
 * reuse a connection only while the server still has the same incarnation.
 *
 * The doc comments of `EngineNode` give the duty of each method.
 * If your engine has a pool of limited size, set `node.connectionsFor`. Then reads leave a
 * connection to writes.
 *
 * ## 3. Errors and failovers
 *
 * `Engine` describes `rerouteReasonOf` and `history`. For `history`, ask a server that
 * is *on* that epoch, and return `undefined` if it is not. `exact: false` means that the new timeline includes at
 * least this much of the older one.
 *
 * ## 4. Sending a read
 *
 * `Executor.read` chooses the server, waits, takes the connection, checks the server again, and tries
 * another one after a failure. Your sender gets a lease, which it must release, and a `form`. The form
 * says which position query must go with the read, on the same connection.
 *
 * On some databases, a replica shows a write a moment *before* its applied position includes it. Then
 * that position is no upper bound. Return a value that is one, or `undefined`.
 *
 * ## 5. Sending a write
 *
 * - Ask for the position after the commit, on the connection that committed. An earlier answer could
 *   be too low.
 * - If something fails, resolve with the `error` and `captured: undefined`.
 * - Never guess a position, and never send the write again.
 *
 * A transaction of several statements keeps its lease. `Executor.begin` gives you a `Transaction`. Send
 * each statement by its `run`, also BEGIN and COMMIT: it captures the position, and tells the sessions.
 * Then call `release`, and wait for the commit's `acknowledge`.
 *
 * ## 6. The database
 *
 * `Database` has the monitor, membership, token stores and the status. Your users see a thin layer over it.
 * `checkOptions` refuses wrong options: add your engine's own to its table. Take time and timers from
 * the `Clock` that you get, so that your engine can be simulated.
 */
import {
  type Clock,
  type Cluster,
  checkOptions,
  DATABASE_OPTIONS,
  Database,
  type DatabaseConfig,
  type Engine,
  type EngineNode,
  type Executor,
  type Lease,
  lineageOf,
  type Node,
  type NodeSpec,
  type Observation,
  Position,
  type ReadAnswer,
  type ReadForm,
  type ReadOptions,
  type RerouteReason,
  type Scope,
  Session,
  type SessionContext,
  type SessionOptions,
  systemClock,
  type Tokens,
} from 'tidemark/engine'
import { type MemoryConnection, type MemoryServer, ServerError, type Where } from './memory-server.ts'

const CONNECT_TIMEOUT_MS = 5_000
const MAX_IDLE = 10

/** The configuration of one node. Set `balanced` if the address leads to several servers in turn. */
export interface MemorySpec extends NodeSpec {
  readonly servers: readonly MemoryServer[]
}

export class MemoryLease implements Lease {
  readonly connection: MemoryConnection
  readonly incarnation: string
  readonly writes: string | undefined
  readonly role: string
  readonly #giveBack: (lease: MemoryLease, discard: boolean) => void

  constructor(connection: MemoryConnection, seen: Observation, giveBack: (lease: MemoryLease, discard: boolean) => void) {
    this.connection = connection
    this.incarnation = seen.incarnation
    this.role = seen.role
    this.writes = seen.role === 'primary' && seen.epoch !== undefined ? lineageOf(seen.system, seen.epoch) : undefined
    this.#giveBack = giveBack
  }

  release(discard = false): void {
    this.#giveBack(this, discard)
  }
}

export class MemoryNode implements EngineNode<MemoryLease> {
  readonly spec: MemorySpec
  readonly node: Node
  readonly #cluster: Cluster
  readonly #clock: Clock
  readonly #idle: MemoryLease[] = []
  readonly #open = new Set<MemoryConnection>()
  #monitor: MemoryConnection | undefined
  #connected = 0
  #closed = false

  constructor(spec: MemorySpec, cluster: Cluster, clock: Clock) {
    this.spec = spec
    this.node = cluster.node(spec.id)
    this.#cluster = cluster
    this.#clock = clock
  }

  take(): MemoryLease | undefined {
    for (let lease = this.#idle.pop(); lease !== undefined; lease = this.#idle.pop()) {
      const { incarnation, role } = this.node
      if (lease.connection.open && lease.incarnation === incarnation && lease.role === role) return lease
      this.#drop(lease.connection)
    }
    return undefined
  }

  async acquired(_share?: unknown, signal?: AbortSignal): Promise<MemoryLease> {
    signal?.throwIfAborted()
    const idle = this.take()
    if (idle !== undefined) return idle
    const connection = this.#connect()
    const abort = () => this.#drop(connection)
    signal?.addEventListener('abort', abort, { once: true })
    try {
      const seen = await this.#queryPosition(connection, CONNECT_TIMEOUT_MS)
      // Before the first use, the core must know the server's incarnation and position.
      this.#cluster.observe(this.node, seen)
      return new MemoryLease(connection, seen, (lease, discard) => this.#giveBack(lease, discard))
    } catch (error) {
      this.#drop(connection)
      throw signal?.aborted ? signal.reason : error
    } finally {
      signal?.removeEventListener('abort', abort)
    }
  }

  async probe(timeoutMs: number): Promise<Observation> {
    const connection = this.#monitor?.open ? this.#monitor : this.#connect()
    this.#monitor = connection
    return this.#queryPosition(connection, timeoutMs)
  }

  locate({ connection }: MemoryLease): Promise<Observation> {
    const sentAt = this.#clock.now()
    return connection.send(server => server.where()).then(where => observationOf(where, sentAt, this.#clock.now()))
  }

  cut({ connection }: MemoryLease): void {
    connection.destroy()
  }

  async close(): Promise<void> {
    this.#closed = true
    for (const connection of this.#open) this.#drop(connection)
  }

  #connect(): MemoryConnection {
    if (this.#closed) throw new Error(`${this.spec.id} is closed`)
    const { servers } = this.spec
    const connection = servers[this.#connected++ % servers.length]!.connect()
    this.#open.add(connection)
    return connection
  }

  /** Returns the answer, or throws at the deadline. A connection that did not answer in time cannot be used again. */
  async #queryPosition(connection: MemoryConnection, timeoutMs: number): Promise<Observation> {
    const sentAt = this.#clock.now()
    const timer = this.#clock.setTimer(() => this.#drop(connection), timeoutMs, { keepAlive: true })
    try {
      return observationOf(await connection.send(server => server.where()), sentAt, this.#clock.now())
    } finally {
      timer.cancel()
    }
  }

  #giveBack(lease: MemoryLease, discard: boolean): void {
    if (discard || this.#closed || !lease.connection.open || this.#idle.length >= MAX_IDLE) this.#drop(lease.connection)
    else this.#idle.push(lease)
  }

  #drop(connection: MemoryConnection): void {
    connection.destroy()
    this.#open.delete(connection)
  }
}

/** Converts the server's answer for the core. What the server does not know stays `undefined`. */
function observationOf({ role, system, epoch, startedAs, applied }: Where, sentAt: number, receivedAt: number): Observation {
  return { sentAt, receivedAt, role, system, incarnation: startedAs, epoch: epoch ?? undefined, applied: BigInt(applied) }
}

function positionOf({ system, epoch, applied }: Observation): Position | undefined {
  return epoch === undefined || applied === undefined ? undefined : Position.at(lineageOf(system, epoch), applied)
}

function rerouteReasonOf(error: unknown, onReplica: boolean): RerouteReason | undefined {
  if (!(error instanceof ServerError)) return undefined
  if (error.code === 'UNREACHABLE') return 'unreachable'
  return onReplica ? 'needs-primary' : undefined
}

export function memoryEngine(clock: Clock = systemClock): Engine<MemorySpec, MemoryNode> {
  return {
    connect: (spec, cluster) => new MemoryNode(spec, cluster, clock),
    rerouteReasonOf,
    async history(node, epoch) {
      const lease = await node.acquired().catch(() => undefined)
      const known = await lease?.connection.send(server => ({ epoch: server.epoch, left: server.history })).catch(() => undefined)
      lease?.release(known === undefined)
      if (known?.epoch !== epoch) return undefined
      return known.left.map(({ epoch: older, length }) => ({ epoch: older, includedUpTo: BigInt(length), exact: true }))
    },
  }
}

export type GetOptions = Pick<ReadOptions<string | undefined>, 'ladder' | 'signal'>

/** Sends single reads and writes. */
export class MemoryClient {
  readonly #executor: Executor<MemoryLease, MemoryNode>

  constructor(executor: Executor<MemoryLease, MemoryNode>) {
    this.#executor = executor
  }

  get(scope: Session | 'eventual', key: string, options: GetOptions = {}): Promise<string | undefined> {
    return this.#executor.read(scope, options, (lease, node, form) => this.#read(lease, node, form, key))
  }

  put(scope: Scope, key: string, value: string): Promise<void> {
    return this.#executor.write<void>(scope, {}, async (lease, node, { capture }) => {
      try {
        // Asked after the write, on the same connection. So the position includes the write.
        const writing = lease.connection.send(server => server.put(key, value))
        const locating = capture ? this.#where(lease, node).catch(() => undefined) : undefined
        await writing
        const seen = await locating
        return { captured: seen && positionOf(seen), release: () => lease.release() }
      } catch (error) {
        const broken = !lease.connection.open
        return {
          error,
          captured: undefined,
          release() {
            lease.release(broken)
            return error
          },
        }
      }
    })
  }

  async #read(lease: MemoryLease, node: Node, form: ReadForm, key: string): Promise<ReadAnswer<string | undefined>> {
    try {
      // All three are sent at once. The server answers them in this order.
      const checking = form === 'checked' ? this.#where(lease, node) : undefined
      const reading = lease.connection.send(server => server.get(key))
      const locating = form === 'plain' ? undefined : this.#where(lease, node)
      const [checked, result, seen] = await Promise.all([checking, reading, locating])
      const position = seen && positionOf(seen)
      return { result, checked, ...(form === 'settling' ? { captured: position } : { bound: position }) }
    } finally {
      lease.release(!lease.connection.open)
    }
  }

  #where(lease: MemoryLease, node: Node): Promise<Observation> {
    return this.#executor.context.nodes.get(node)!.locate(lease)
  }
}

export class MemorySession extends Session {
  readonly #client: MemoryClient

  constructor(client: MemoryClient, context: SessionContext, tokens: Tokens, options: SessionOptions) {
    super(context, tokens, options)
    this.#client = client
  }

  get(key: string): Promise<string | undefined> {
    return this.#client.get(this, key)
  }

  put(key: string, value: string): Promise<void> {
    return this.#client.put(this, key, value)
  }
}

/** The database, with the methods for its users. */
export class MemoryDatabase {
  readonly #database: Database<MemoryLease, MemorySpec, MemoryNode>
  readonly #client: MemoryClient

  private constructor(database: Database<MemoryLease, MemorySpec, MemoryNode>) {
    this.#database = database
    this.#client = new MemoryClient(database.executor)
  }

  static async open(specs: readonly MemorySpec[], config: DatabaseConfig): Promise<MemoryDatabase> {
    checkOptions('MemoryDatabase.open()', config, DATABASE_OPTIONS)
    const database = new Database<MemoryLease, MemorySpec, MemoryNode>(memoryEngine(config.clock), specs, config)
    await database.start()
    return new MemoryDatabase(database)
  }

  session(tokens?: Tokens, options: SessionOptions = {}): MemorySession {
    return new MemorySession(this.#client, this.#database.sessions, tokens, options)
  }

  close(): Promise<void> {
    return this.#database.close()
  }
}
