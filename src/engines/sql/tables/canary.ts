/**
 * The canary tests in production whether users see their own writes. From time to time it writes a row. Then it reads
 * the row back through the ladder, from the primary, and from each replica. If a read misses the write, the canary
 * writes a warning to the log, counts it in `db.stats()` and publishes an event. So you know before your users
 * notice.
 *
 * Each write puts the next number into the row, and no other process writes there. The canary reads only after the
 * write has succeeded. So a read that returns a smaller number has missed the write.
 *
 * With regions, each round also probes the replication from the other regions (`modes/regions/region-lag.ts`).
 */

import { randomBytes } from 'node:crypto'
import { hostname } from 'node:os'
import { inBackground } from '../../../core/context/in-background.ts'
import { publish } from '../../../core/events/events.ts'
import type { OperatorLog } from '../../../core/events/operator-log.ts'
import type { Outcome } from '../../../core/events/outcome.ts'
import type { Ladder } from '../../../core/routing/ladder.ts'
import { primary } from '../../../core/routing/primary.ts'
import { FLAG, number } from '../../../core/support/kinds.ts'
import { checkOptions, type Kinds, withDefaults } from '../../../core/support/options.ts'
import type { Clock, Timer } from '../../../core/time/clock.ts'
import { untilAborted } from '../../../core/time/until-aborted.ts'
import type { RegionLagMeter } from '../../../modes/regions/region-lag.ts'
import { NotAppliedError } from '../../../modes/strategies/policy-terms.ts'
import { singleReplica } from '../../../modes/strategies/single-replica.ts'
import type { QueryOptions, StepOptions, TransactionOptions } from '../options/session-options.ts'
import { tableName } from './table-name.ts'

export interface CanaryOptions {
  /**
   * The interval between the starts of two tests, in milliseconds and at least 100. Each test makes one write. Default
   * 10 000.
   */
  readonly everyMs?: number
  /** The timeout of one test, in milliseconds and at least 10. Default 5 000. */
  readonly timeoutMs?: number
  /** `name` or `schema.name`. Default `tidemark_canary`. */
  readonly table?: string
  /**
   * Whether to create the table if it is missing. If a PostgreSQL publication would include it, the canary instead logs the SQL
   * for the subscribers and the primary, and waits for the table. With `regions` it logs the SQL and creates the table.
   * Default true.
   */
  readonly create?: boolean
}

/** The defaults of `db.canary()`. */
export const CANARY_DEFAULTS = Object.freeze({ everyMs: 10_000, timeoutMs: 5_000, table: 'tidemark_canary', create: true })

const OPTIONS: Kinds<CanaryOptions> = {
  everyMs: number({ min: 100 }),
  timeoutMs: number({ min: 10 }),
  table: tableName(),
  create: FLAG,
}

/** A running canary. */
export interface Canary extends AsyncDisposable {
  /** Ends the canary and removes its row, within two seconds. Never rejects. Idempotent. `db.close()` does the same. */
  stop(): Promise<void>
}

/** The statements of a canary. */
export interface CanaryTable {
  readonly create: string
  /** Whether changes of rows need an explicit transaction, because the connection's release might roll them back. */
  readonly needsCommit?: boolean
  /**
   * Writes a number into the row of one canary. $1 the id of the canary, $2 the number. Each canary has one row, so
   * the table does not grow. If it returns rows, they have the columns of `read`.
   */
  readonly write: string
  /** $1 id. */
  readonly read: string
  /** Removes rows that were not written for a day. Their canaries ended without removing them. */
  readonly prune: string
  /** $1 id. */
  readonly remove: string
  /** The number in the result of `read`. 0 without a row. */
  numberIn(result: unknown): number
  /** Whether an error says that the table does not exist. */
  isMissing(error: unknown): boolean
  /** For an error while the canary set up its table: returns a message that says how to repair it. */
  advice(error: unknown): string
  /** If the table is missing and creating it could do harm: the reason and the remedy. `query` runs on the primary. */
  dangerOfCreating?(query: (text: string, values: (string | null)[]) => Promise<unknown>): Promise<string | undefined>
}

interface CanaryTransaction {
  query(text: string, values: (string | number)[], options: StepOptions): Promise<unknown>
}

export interface CanarySession {
  readonly lastOutcome: Outcome | undefined
  query(text: string, values: (string | number | null)[], options: QueryOptions): Promise<unknown>
  transaction(work: (transaction: CanaryTransaction) => Promise<unknown>, options: TransactionOptions): Promise<unknown>
  fork(): CanarySession
}

/** The parts of a database that a canary uses. */
export interface CanaryHost {
  /** The name of the database in events. */
  readonly name: string
  readonly clock: Clock
  readonly table: (name: string) => CanaryTable
  /**
   * Opens a session for the canary. Its reads are not counted in `db.stats()`: they wait for replicas on purpose, and
   * would spoil the numbers of the application.
   */
  session(): CanarySession
  /**
   * The names of the usable replicas. Leaves out addresses that lead to several servers (`balanced`), since a read
   * cannot be sent to one particular server there.
   */
  replicas(): readonly string[]
  /** Whether other regions take writes. They subscribe to each other, and the canary of each creates the table there. */
  readonly hasRegions: boolean
  readonly lagMeters: readonly RegionLagMeter[]
  readonly log: OperatorLog
}

const STOP_MS = 1_000
/**
 * For each kind of read (by the ladder, from the primary, from one replica): the log gets at most one warning about
 * missed writes in this time.
 */
const VIOLATION_LOG_MS = 3_600_000

export class RunningCanary implements Canary {
  readonly #host: CanaryHost
  readonly #table: CanaryTable
  readonly #everyMs: number
  readonly #timeoutMs: number
  readonly #create: boolean
  /** The key of this canary's row. MySQL's column holds 64 characters, and a pod's name alone can have 63. */
  readonly #id = `${hostname().slice(0, 40)} ${process.pid} ${randomBytes(6).toString('hex')}`
  readonly #stopping = new AbortController()
  #written = 0
  #ready = false
  /** The last result of `dangerOfCreating`. */
  #danger: string | undefined
  #timer: Timer | undefined
  #running: Promise<void> = Promise.resolve()
  #stopped: Promise<void> | undefined

  /** Starts the first test at once. Throws `ConfigurationError` when an option cannot work. */
  constructor(host: CanaryHost, options: CanaryOptions) {
    checkOptions('canary()', options, OPTIONS)
    const { everyMs, timeoutMs, table, create } = withDefaults(CANARY_DEFAULTS, options)
    this.#host = host
    this.#table = host.table(table)
    this.#everyMs = everyMs
    this.#timeoutMs = timeoutMs
    this.#create = create
    inBackground(() => this.#begin())
  }

  stop(): Promise<void> {
    this.#stopped ??= this.#end()
    return this.#stopped
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop()
  }

  /**
   * Runs one test (a write and its reads), and starts the next one after `everyMs`. If the test takes longer than
   * that, the next one follows at once.
   */
  #begin(): void {
    const { clock } = this.#host
    const startedAt = clock.now()
    for (const meter of this.#host.lagMeters) void meter.probe(this.#stopping.signal)

    this.#running = this.#round().then(() => {
      if (this.#stopped !== undefined) return
      this.#timer = clock.setTimer(() => this.#begin(), Math.max(0, this.#everyMs - (clock.now() - startedAt)))
    })
  }

  async #round(): Promise<void> {
    const signal = AbortSignal.any([AbortSignal.timeout(this.#timeoutMs), this.#stopping.signal])
    const startedAt = this.#host.clock.now()
    try {
      await this.#setUp(signal)
      const session = this.#host.session()
      const written = ++this.#written
      await this.#change(session, this.#table.write, [this.#id, written], { signal, cache: this.#id }).catch((error: unknown) => {
        // The write is committed. That is enough for reading it back.
        if (!(error instanceof NotAppliedError)) throw error
      })
      const writtenAt = this.#host.clock.now()
      await Promise.all(this.#paths().map(path => this.#readBack(path, session.fork(), written, writtenAt, signal)))
    } catch (error) {
      this.#failed('write', startedAt, error)
    }
  }

  #change(session: CanarySession, text: string, values: (string | number)[], options: QueryOptions): Promise<unknown> {
    if (!this.#table.needsCommit) return session.query(text, values, options)

    const { signal, cache } = options
    const committed = session.transaction(transaction => transaction.query(text, values, { cache }), { signal })
    // A transaction's signal does not cover its COMMIT.
    return untilAborted(committed, signal)
  }

  #paths(): readonly CanaryPath[] {
    return [
      { name: 'ladder', ladder: undefined },
      { name: 'primary', ladder: [primary()] },
      ...this.#host
        .replicas()
        .map(replica => ({ name: `replica ${replica}`, replica, ladder: singleReplica(replica, this.#timeoutMs) })),
    ]
  }

  async #readBack(
    { name, ladder, replica }: CanaryPath,
    session: CanarySession,
    written: number,
    writtenAt: number,
    signal: AbortSignal,
  ): Promise<void> {
    const { clock } = this.#host
    const startedAt = clock.now()
    try {
      // The session cache belongs to the ladder's path only.
      const cache = ladder === undefined ? this.#id : undefined
      const result = await session.query(this.#table.read, [this.#id], { ladder, signal, cache })
      const { node, guarantee, possiblyLost } = session.lastOutcome!
      if (possiblyLost) throw new Error('the write is possibly lost in a failover, as the outcome of the read reported')
      if (replica !== undefined && node !== replica) throw new Error(`${node} served it`)
      const misses = this.#table.numberIn(result) < written
      // The application's ladder may allow old data. That is no violation if the outcome says `eventual`.
      const violated = misses && guarantee !== 'eventual'
      const waitedMs = clock.now() - startedAt
      if (violated) this.#warnOfViolation(name)
      publish('tidemark:canary', () => ({
        db: this.#host.name,
        path: name,
        violated,
        waitedMs,
        ...(replica !== undefined && !misses && { lagMs: clock.now() - writtenAt }),
      }))
    } catch (error) {
      this.#failed(name, startedAt, error)
    }
  }

  #warnOfViolation(path: string): void {
    this.#host.log.every(
      VIOLATION_LOG_MS,
      { kind: 'canary-violation', subject: path },
      `a canary did not read its own write by the path "${path}": authors may miss their writes there too`,
    )
  }

  #failed(path: string, startedAt: number, error: unknown): void {
    // A round that `stop()` has interrupted has not failed.
    if (this.#stopping.signal.aborted) return
    const waitedMs = this.#host.clock.now() - startedAt
    const failed = error instanceof Error ? error.message || error.name : String(error)
    publish('tidemark:canary', () => ({ db: this.#host.name, path, violated: false, waitedMs, failed }))
  }

  async #setUp(signal: AbortSignal): Promise<void> {
    if (this.#ready) return
    const session = this.#host.session()
    await this.#refuseDangerousTable(session, signal)

    const prune = () => this.#change(session, this.#table.prune, [], { signal })
    try {
      // A role that may use the table need not have the right to create it. Servers check that right even for a table
      // that exists.
      await prune().catch(async error => {
        if (!this.#create || !this.#table.isMissing(error)) throw error
        await session.query(this.#table.create, [], { signal })
        await prune()
      })
      this.#ready = true
    } catch (error) {
      if (!signal.aborted) this.#host.log.once({ kind: 'canary-setup', subject: this.#id }, this.#table.advice(error), error)
      throw error
    }
  }

  /**
   * A failed check blocks nothing, but it does not withdraw an earlier finding either. The check repeats in every round, so
   * one of them would fail sooner or later.
   */
  async #refuseDangerousTable(session: CanarySession, signal: AbortSignal): Promise<void> {
    const check = this.#table.dangerOfCreating?.((text, values) => session.query(text, values, { signal, on: 'primary' }))
    this.#danger = await check?.catch(() => this.#danger)
    if (this.#danger === undefined) return

    const { log, hasRegions } = this.#host
    const isRefused = !(hasRegions && this.#create)
    const situation = isRefused ? 'the canary is waiting for you to create its table' : 'the canary is creating its table'
    log.once({ kind: 'canary-published', subject: this.#id }, `${situation}: ${this.#danger}`)
    if (isRefused) throw new Error(`${situation}; see the log`)
  }

  async #end(): Promise<void> {
    this.#stopping.abort(new Error('the canary was stopped'))
    this.#timer?.cancel()
    for (const meter of this.#host.lagMeters) meter.stop()
    await this.#running
    if (this.#written > 0) {
      const signal = AbortSignal.timeout(STOP_MS)
      // If this fails, the next canary removes the row when it starts.
      await this.#change(this.#host.session(), this.#table.remove, [this.#id], { signal }).catch(() => {})
    }
  }
}

interface CanaryPath {
  readonly name: string
  /** The ladder for this test read. `undefined`: the ladder that the configuration chooses. */
  readonly ladder: Ladder | undefined
  /** The only replica that may serve the read. */
  readonly replica?: string
}
