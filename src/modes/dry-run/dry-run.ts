/**
 * Follows one period in which replicas are off, and logs what they could have served: a minute after the first read, then
 * hourly, and at the end. Only a read starts the timer, so an idle process does not repeat its result.
 *
 * **Example.** With `useReplicas: false`, 37 of 100 reads get the reason `replicas-off`. The log says that replicas could serve
 * 37%, and why the others would stay on the primary.
 *
 * **Read in this order:** `replicas-off.ts`, which predicts each read, this file, `lag-sampler.ts`, and
 * `dry-run-result.ts`.
 */
import { listen } from '../../core/events/events.ts'
import { Histogram } from '../../core/events/histogram.ts'
import type { OperatorLog } from '../../core/events/operator-log.ts'
import type { Listed } from '../../core/events/primary-statements.ts'
import type { ReadCounts } from '../../core/events/read-time.ts'
import type { AdviceHost } from '../../core/notices/advice.ts'
import { MIN_READS, readsSince } from '../../core/notices/describe-reasons.ts'
import type { Guarantee } from '../../core/position/guarantee.ts'
import { isReadable } from '../../core/routing/pick-replica.ts'
import type { Timer } from '../../core/time/clock.ts'
import { type DryRunResult, dryRunResult } from './dry-run-result.ts'
import { LagSampler, type LagSamplerParts } from './lag-sampler.ts'

const CHECK_AFTER_MS = 60_000
const REPEAT_AFTER_MS = 3_600_000
const SAMPLE_EVERY_MS = 1_000

const ANNOUNCEMENT =
  'Replicas are off, so the primary serves every read. After a minute of traffic, Tidemark logs how many they could serve.'

export interface DryRunParts extends LagSamplerParts {
  readonly log: Pick<OperatorLog, 'info'>
  readonly guarantee: Guarantee | undefined
  readonly host: AdviceHost | undefined
  /** The counts since the database was opened. */
  reads(): ReadCounts
}

export class DryRun {
  readonly sampler: LagSampler
  readonly #parts: DryRunParts
  /** The proxy can switch replicas off at runtime. Earlier reads are no part of the dry run. */
  readonly #readsBefore: ReadCounts
  readonly #lag = new Histogram()
  readonly #unlisten: () => void
  #sampledAt = Number.NEGATIVE_INFINITY
  #logged = { at: Number.NEGATIVE_INFINITY, reads: 0 }
  #isAnnounced = false
  #timer: Timer | undefined

  /** Follows the reads from now until `end`. */
  constructor(parts: DryRunParts) {
    this.#parts = parts
    this.sampler = new LagSampler(parts)
    this.#readsBefore = parts.reads()
    this.#unlisten = listen(parts.cluster.name, {
      'tidemark:read': () => {
        this.#sampleLag()
        this.#timer ??= parts.clock.setTimer(() => this.#logIfDue(), CHECK_AFTER_MS)
      },
    })
  }

  announce(): void {
    this.#isAnnounced = true
    this.#parts.log.info(ANNOUNCEMENT)
  }

  /** The result so far. Without `statements`, it contains no SQL. */
  result(statements: readonly Listed[] = []): DryRunResult {
    const { guarantee, host } = this.#parts
    const isProxy = host?.isProxy === true
    return dryRunResult({
      reads: this.#reads(),
      lag: this.#lag.snapshot(),
      guarantee,
      isProxy,
      remedies: host?.remedies,
      statements,
    })
  }

  /** Logs the final result, unless the database has neither started nor served a read. */
  end(): void {
    this.#unlisten()
    this.sampler.close()
    this.#timer?.cancel()
    if (this.#isAnnounced || this.#reads().total > 0) this.#log()
  }

  #reads(): ReadCounts {
    return readsSince(this.#readsBefore, this.#parts.reads())
  }

  #sampleLag(): void {
    const { clock, cluster } = this.#parts
    const now = clock.now()
    if (now - this.#sampledAt < SAMPLE_EVERY_MS) return
    this.#sampledAt = now
    this.sampler.request()

    const replicas = cluster.nodes.filter(node => isReadable(node, undefined))
    const lags = replicas.map(({ servers }) => Math.max(servers.behindMs, this.sampler.lagMs))
    if (lags.length > 0) this.#lag.record(Math.min(...lags))
  }

  #logIfDue(): void {
    this.#timer = undefined
    // After "too few reads", the operator should not have to wait an hour for the answer.
    const isFirstAnswer = this.#logged.reads < MIN_READS && this.#reads().total >= MIN_READS
    if (isFirstAnswer || this.#parts.clock.now() - this.#logged.at >= REPEAT_AFTER_MS) this.#log()
  }

  #log(): void {
    const { clock, host, log } = this.#parts
    this.#logged = { at: clock.now(), reads: this.#reads().total }

    // The counts of statements are approximate, so earlier reads cannot be subtracted from them.
    const { headline, details } = this.result(this.#readsBefore.total === 0 ? host?.statements() : [])
    log.info([headline, ...details].join(' '))
  }
}
