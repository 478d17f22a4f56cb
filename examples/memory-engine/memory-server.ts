// A replicated key-value store in memory, with servers, connections, and a log that replicas follow. It does not know Tidemark;
// `memory-engine.ts` connects the two.

export type Role = 'primary' | 'replica'

/** A server's answer about its own state. */
export interface Where {
  readonly role: Role
  readonly system: string
  /** The number of the server's history. Each promotion begins a new one. `null`: the replica does not know it. */
  readonly epoch: number | null
  /** A new value at each start of the server. */
  readonly startedAs: string
  /** The number of log entries that readers of this server can see. */
  readonly applied: number
}

/** An older history that the server's own history continues, and the number of entries that it took over. */
export interface Left {
  readonly epoch: number
  readonly length: number
}

export class ServerError extends Error {
  readonly code: 'UNREACHABLE' | 'READ_ONLY'
  constructor(code: ServerError['code'], message: string) {
    super(message)
    this.code = code
  }
}

type Entry = readonly [key: string, value: string]

const REPLICATION_MS = 1
let starts = 0

export class MemoryServer {
  readonly system: string
  role: Role
  epoch = 1
  history: readonly Left[] = []
  /** The server that a replica follows. */
  upstream: MemoryServer | undefined
  paused = false
  frozen = false
  knowsEpoch = true
  readonly connections = new Set<MemoryConnection>()
  #startedAs = `life ${++starts}`
  #log: Entry[] = []
  readonly #timer: NodeJS.Timeout

  constructor(system: string, upstream?: MemoryServer) {
    this.system = system
    this.role = upstream === undefined ? 'primary' : 'replica'
    this.upstream = upstream
    this.#timer = setInterval(() => this.#follow(), REPLICATION_MS)
  }

  connect(): MemoryConnection {
    const connection = new MemoryConnection(this)
    this.connections.add(connection)
    return connection
  }

  where(): Where {
    const { role, system } = this
    return { role, system, epoch: this.knowsEpoch ? this.epoch : null, startedAs: this.#startedAs, applied: this.#log.length }
  }

  get(key: string): string | undefined {
    return this.#log.findLast(entry => entry[0] === key)?.[1]
  }

  put(key: string, value: string): void {
    if (this.role === 'replica') throw new ServerError('READ_ONLY', 'this is a replica')
    this.#log.push([key, value])
  }

  /** The methods from here on are for an operator, not for clients. */
  copy(): readonly Entry[] {
    return [...this.#log]
  }

  restart(log: readonly Entry[] = this.#log): void {
    this.disconnect()
    this.#startedAs = `life ${++starts}`
    this.#log = [...log]
  }

  promote(): void {
    this.history = [...this.history, { epoch: this.epoch, length: this.#log.length }]
    this.upstream = undefined
    this.role = 'primary'
    this.epoch++
  }

  disconnect(): void {
    for (const connection of this.connections) connection.destroy()
  }

  stop(): void {
    clearInterval(this.#timer)
    this.disconnect()
  }

  #follow(): void {
    const { upstream } = this
    if (upstream === undefined || this.paused || this.frozen) return
    this.epoch = upstream.epoch
    this.history = upstream.history
    this.#log.push(...upstream.#log.slice(this.#log.length))
  }
}

/** Runs the requests in the order in which they were sent. */
export class MemoryConnection {
  /** While set, the server's answers are lost. */
  deaf = false
  readonly #server: MemoryServer
  #last: Promise<unknown> = Promise.resolve()
  #breaks!: (error: Error) => void
  readonly #broken = new Promise<never>((_, reject) => {
    this.#breaks = reject
  })

  constructor(server: MemoryServer) {
    this.#server = server
    this.#broken.catch(() => {})
  }

  get open(): boolean {
    return this.#server.connections.has(this)
  }

  send<T>(statement: (server: MemoryServer) => T | Promise<T>): Promise<T> {
    const answer = this.#last.then(() => this.#run(statement))
    this.#last = answer.catch(() => {})
    return Promise.race([answer, this.#broken])
  }

  destroy(): void {
    this.#server.connections.delete(this)
    this.#breaks(new ServerError('UNREACHABLE', 'the connection is broken'))
  }

  async #run<T>(statement: (server: MemoryServer) => T | Promise<T>): Promise<T> {
    // Simulates the delay of the network.
    do await new Promise(resolve => setImmediate(resolve))
    while (this.#server.frozen && this.open)
    if (!this.open) return this.#broken
    const result = await statement(this.#server)
    return this.deaf ? this.#broken : result
  }
}
