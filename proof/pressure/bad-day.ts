/**
 * The bad day: the primary's pool is full of writes, and the replica lags, so it serves nothing. `db.pool` is compared with one
 * plain pool. A row lock holds the queue still, so the results do not depend on the machine's speed.
 */
import { MAX_BEGUN } from '../../src/core/fairness/read-backlog.ts'
import type { Tidemark } from '../../src/engines/postgres/index.ts'
import { SECRET } from '../../test/support/database.ts'
import { partsOf } from '../../test/support/inside.ts'
import { PATIENCE_MS } from '../../test/support/patience.ts'
import { whilePaused } from '../../test/support/replicas.ts'
import { until } from '../../test/support/until.ts'
import { QUIET } from '../parity/way.ts'
import { type DriverPool, openDatabase, plainPool, wrap } from './drivers.ts'
import { PAUSED_REPLICA, type Servers } from './servers.ts'

export const POOL_SIZE = 4
/** The backlog ahead of the reads. As many writes follow them. */
export const WRITES = 40
const READS = 100
export const BURST = 3 * MAX_BEGUN

export class BadDay implements AsyncDisposable {
  readonly #servers: Servers
  readonly #pool: DriverPool
  readonly #db: Tidemark | undefined
  readonly #write: string
  readonly #read: string

  /** Without `options`, the day is the plain pool's. */
  static async open(servers: Servers, options?: object): Promise<BadDay> {
    const id = servers.newId()
    await servers.admin.query(`INSERT INTO products (id) VALUES (${id})`)
    await servers.cluster.caughtUp()

    const [primary, replica] = [servers.url('primary'), servers.url(PAUSED_REPLICA)]
    const target = { engine: servers.engine, primary, replica, size: POOL_SIZE }
    // A read whose names have not been looked up yet would queue as a write does.
    const patient = { waitForCatalog: true, pollTimeoutMs: PATIENCE_MS }
    const common = { primary, replicas: replica, secret: SECRET, logger: QUIET, ...patient }
    return new BadDay(servers, id, options && (await openDatabase(target, { ...common, ...options })))
  }

  private constructor(servers: Servers, id: number, db: Tidemark | undefined) {
    this.#servers = servers
    this.#db = db
    this.#pool = db ? wrap(servers.engine, db.pool) : plainPool(servers.engine, servers.url('primary'), POOL_SIZE)
    this.#write = `UPDATE products SET views = views + 1 WHERE (id = ${id})`
    this.#read = `SELECT views FROM products WHERE id = ${id}`
  }

  /** Reads arrive in the middle of a backlog of writes. Returns how many of those writes each read has had to wait for. */
  async readsInBacklog({ hasSessions = false } = {}): Promise<number[]> {
    const read = () => this.#pool.query(this.#read)
    let reads: Promise<Record<string, unknown>[]>[] = []

    const before = await this.#whilePoolIsFull(async () => {
      reads = Array.from({ length: READS }, () => (hasSessions ? this.#db!.session().run(read) : read()))
      await this.#untilQueued(WRITES - POOL_SIZE + READS)
      return [...reads, ...this.#sendWrites()]
    })

    return (await Promise.all(reads)).map(([row]) => Number(row!.views) - before)
  }

  /** A job sends a burst of reads at once. Returns how many of them wait without the memory of a read that has begun. */
  async burst(): Promise<number> {
    const { executor } = partsOf(this.#db!).core
    let notBegun = 0

    await this.#whilePoolIsFull(async () => {
      const reads = Array.from({ length: BURST }, () => this.#pool.query(this.#read))
      await this.#untilQueued(WRITES - POOL_SIZE + BURST)
      notBegun = executor.backlogCount
      return reads
    })
    return notBegun
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await (this.#db?.close() ?? this.#pool.end())
  }

  /** Runs `work` while writes wait for a lock, and then lets them and its statements finish. Returns the number of the earlier writes. */
  async #whilePoolIsFull(work: () => Promise<Promise<unknown>[]>): Promise<number> {
    const { cluster, admin } = this.#servers
    // A statement's first run may wait for the catalog.
    await this.#pool.query(this.#write)
    await this.#pool.query(this.#read)

    return whilePaused(cluster, async () => {
      await this.#pool.query(this.#write)
      const [{ views } = {}] = await admin.query(this.#read)

      const sent: Promise<unknown>[][] = []
      await admin.transaction(async query => {
        await query(`${this.#read} FOR UPDATE`)
        sent.push(this.#sendWrites())
        await until(async () => (await this.#servers.countRunning(this.#write)) === POOL_SIZE, 'writes fill the pool')
        await this.#untilQueued(WRITES - POOL_SIZE)
        sent.push(await work())
      })

      await Promise.all(sent.flat())
      return Number(views)
    }, [PAUSED_REPLICA])
  }

  #sendWrites(): Promise<unknown>[] {
    return Array.from({ length: WRITES }, () => this.#pool.query(this.#write))
  }

  /** A plain pool queues a request within its call. */
  async #untilQueued(count: number): Promise<void> {
    if (this.#db === undefined) return
    const { nodes, executor } = partsOf(this.#db).core
    const isQueued = () => nodes.some(({ waitingCount }) => waitingCount + executor.backlogCount >= count)
    await until(isQueued, `${count} requests wait for the pool`)
  }
}
