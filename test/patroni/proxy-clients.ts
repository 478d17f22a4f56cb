/** Application hosts behind a balancer. Each writes a row, and the next host reads that row. Nothing is tried twice. */
import { Socket } from 'node:net'
import { setTimeout as pause } from 'node:timers/promises'
import pg from 'pg'
import { until } from '../support/database.ts'

export const ORDERS = 'CREATE TABLE orders (id int PRIMARY KEY)'
const SAVE = 'INSERT INTO orders VALUES ($1) RETURNING inet_server_port() AS port'
const FIND = 'SELECT count(*)::int AS found, inet_server_port() AS port FROM orders WHERE id = $1'
const HOSTS = 6
const PAUSE_MS = 50

/** An acknowledged write, and its read unless that has failed. Servers are named by their ports. */
export interface Round {
  readonly id: number
  readonly host: number
  readonly writtenOn: number
  readonly read: { readonly found: number; readonly port: number } | undefined
}

export class ProxyClients {
  readonly rounds: Round[] = []
  /** The code or the message of each failed statement. */
  readonly failures: string[] = []
  statements = 0
  readonly #pools: readonly pg.Pool[]
  readonly #ended: Promise<unknown>
  #lastId = 0
  #isRunning = true

  constructor(url: string) {
    this.#pools = Array.from({ length: HOSTS }, (_, host) => poolFrom(`127.0.0.${host + 1}`, url))
    const runs = this.#pools.map((_, host) => this.#run(host))
    this.#ended = Promise.all(runs).then(() => Promise.all(this.#pools.map(pool => pool.end())))
  }

  /** Resolves when, from now on, every host has written on `primary` and been read, and `replica` has served a read. */
  async areServedBy(primary: number, replica: number, timeoutMs: number): Promise<void> {
    const from = this.#lastId
    const areServed = () => {
      const whole = this.rounds.filter(({ id, writtenOn, read }) => id > from && writtenOn === primary && read !== undefined)
      return new Set(whole.map(({ host }) => host)).size === HOSTS && whole.some(({ read }) => read?.port === replica)
    }
    await until(areServed, 'every host is served, and the replica is used', timeoutMs)
  }

  async stop(): Promise<void> {
    this.#isRunning = false
    await this.#ended
  }

  async #run(host: number): Promise<void> {
    for (; this.#isRunning; await pause(PAUSE_MS)) {
      const id = ++this.#lastId
      const written = await this.#query<{ port: number }>(host, SAVE, id)
      if (written === undefined) continue
      const read = await this.#query<Round['read']>((host + 1) % HOSTS, FIND, id)
      this.rounds.push({ id, host, writtenOn: written.port, read })
    }
  }

  #query<R>(host: number, text: string, id: number): Promise<R | undefined> {
    this.statements++
    return this.#pools[host]!.query(text, [id]).then(
      ({ rows }) => rows[0],
      error => void this.failures.push(error.code ?? error.message),
    )
  }
}

/** The balancer chooses by the client's address, and `pg` has no option for that address. */
function poolFrom(localAddress: string, connectionString: string): pg.Pool {
  const stream = () => {
    const socket = new Socket()
    const connect = socket.connect.bind(socket)
    return Object.assign(socket, { connect: (port: number, host: string) => connect({ port, host, localAddress }) })
  }
  const ignore = () => {}
  // By the lifetime, clients return to a proxy that the balancer has left out for a moment.
  return new pg.Pool({ connectionString, stream, max: 2, maxLifetimeSeconds: 10 })
    .on('error', ignore)
    .on('connect', client => client.on('error', ignore))
}
