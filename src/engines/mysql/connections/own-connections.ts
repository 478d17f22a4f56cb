/** Tidemark's own connections to one server. Each purpose has its own, so none waits behind the application, or another. */
import type { PoolOptions } from 'mysql2'
import type { Clock } from '../../../core/time/clock.ts'
import { settleWithin } from '../../../core/time/settle-within.ts'
import type { MysqlNodeSpec } from '../config.ts'
import type { Connections } from './application/connections.ts'
import type { Lease } from './application/lease.ts'

/** How many connections each purpose may have. They are opened when they are needed. */
const LIMITS = { monitor: 1, latest: 1, position: 2, catalog: 1, cancel: 1, store: 4 } as const
export type Purpose = keyof typeof LIMITS

/** These connections have the monitor's user, and never carry a text or a value of the application. */
export const isForPolls = (purpose: Purpose | undefined): boolean => purpose === 'monitor' || purpose === 'latest'

/** How long the server may take for a position or a KILL. */
const POSITION_QUERY_MS = 1_000
/** A connection is closed after this time without use. The monitor closes its own. */
const IDLE_MS = 10_000

export class OwnConnections {
  readonly #spec: MysqlNodeSpec
  readonly #clock: Clock
  readonly #create: (options: PoolOptions, purpose: Purpose) => Connections
  readonly #pools = new Map<Purpose, { readonly pool: Connections; readonly options: PoolOptions }>()
  #isClosed = false

  constructor(spec: MysqlNodeSpec, clock: Clock, create: (options: PoolOptions, purpose: Purpose) => Connections) {
    this.#spec = spec
    this.#clock = clock
    this.#create = create
  }

  /** A connection that is free now, and so needs no wait with a time limit. */
  take(purpose: Purpose): Lease | undefined {
    return this.#isClosed ? undefined : this.#pools.get(purpose)?.pool.take()
  }

  async acquired(purpose: Purpose, signal?: AbortSignal): Promise<Lease> {
    if (this.#isClosed) throw new Error('Pool is closed.')
    const { pool, options } = this.#pools.get(purpose) ?? this.#add(purpose)
    const { monitor } = this.#spec
    if (monitor !== undefined && isForPolls(purpose) && pool.totalCount === 0) {
      const { user, password = '' } = monitor
      Object.assign(options, { user, password: typeof password === 'function' ? await password() : password })
    }

    signal?.throwIfAborted()
    return new Promise((resolve, reject) => {
      const withdraw = pool.acquire((error, lease) => (lease ? resolve(lease) : reject(error)))
      if (withdraw === undefined) return
      signal?.addEventListener('abort', () => {
        withdraw()
        reject(signal.reason)
      })
    })
  }

  /** See `Connections.openEarly`. A `monitor` user is left out, because its password may have to be fetched first. */
  openEarly(polled: Promise<void>): void {
    for (const purpose of ['store', 'catalog'] as const) this.#pools.get(purpose)?.pool.openEarly(polled)
    if (this.#spec.monitor === undefined) this.#pools.get('latest')?.pool.openEarly(polled)
  }

  /** Runs `work` on a connection for this purpose. Rejects after `timeoutMs`. */
  run<T>(purpose: Purpose, timeoutMs: number, work: (lease: Lease) => Promise<T>): Promise<T> {
    const free = this.take(purpose)
    if (free !== undefined) return useLease(this.#clock, free, timeoutMs, work)

    return onLease(this.#clock, signal => this.acquired(purpose, signal), timeoutMs, timeoutMs, work)
  }

  /** Runs `work` on a connection to this life of the server. Elsewhere, ids and numbers mean other things. */
  beside<T>(
    purpose: Purpose,
    incarnation: string,
    work: (lease: Lease) => Promise<T>,
    timeoutMs = POSITION_QUERY_MS,
  ): Promise<T> {
    return this.run(purpose, timeoutMs, lease =>
      lease.incarnation === incarnation ? work(lease) : Promise.reject(new Error('another server has answered')),
    )
  }

  /** Closes the connections for one purpose, or for all. Returns whether there were any. */
  end(purpose?: Purpose): boolean {
    const open = [...this.#pools].filter(([each, { pool }]) => (purpose ?? each) === each && pool.totalCount > 0)
    for (const [, { pool }] of open) pool.endAll()
    return open.length > 0
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([...this.#pools.values()].map(({ pool }) => pool.close(POSITION_QUERY_MS)))
  }

  #add(purpose: Purpose) {
    const connectionLimit = LIMITS[purpose]
    const idleTimeout = purpose === 'monitor' ? Number.POSITIVE_INFINITY : IDLE_MS
    const options = { ...this.#spec.options, connectionLimit, maxIdle: connectionLimit, idleTimeout, resetOnRelease: false }
    // For `check-batch.ts`.
    if (isForPolls(purpose)) options.multipleStatements = true
    const added = { pool: this.#create(options, purpose), options }
    this.#pools.set(purpose, added)
    return added
  }
}

/** Waits `connectMs` for the lease, and `timeoutMs` in all. Gives the lease back, also one that comes too late. */
export async function onLease<T>(
  clock: Clock,
  acquire: (signal: AbortSignal) => Promise<Lease>,
  connectMs: number,
  timeoutMs: number,
  work: (lease: Lease) => Promise<T>,
): Promise<T> {
  const until = clock.now() + timeoutMs
  const wait = new AbortController()
  const coming = acquire(wait.signal)
  const got = await settleWithin(clock, connectMs, () => coming, { skipsStandstill: true })
  if ('cause' in got) {
    wait.abort(got.cause)
    coming.then(late => late.release()).catch(() => {})
    throw got.cause
  }

  // If the connection has come after the limit, this process has stood still.
  const leftMs = Math.ceil(until - clock.now())
  return await useLease(clock, got.value, leftMs > 0 ? leftMs : timeoutMs, work)
}

/** Waits `timeoutMs` for `work`, and gives the lease back. After a failure, its connection is closed. */
export async function useLease<T>(clock: Clock, lease: Lease, timeoutMs: number, work: (lease: Lease) => Promise<T>): Promise<T> {
  const done = await settleWithin(clock, timeoutMs, () => work(lease), { skipsStandstill: true })
  lease.release('cause' in done)
  if ('cause' in done) throw done.cause
  return done.value
}
