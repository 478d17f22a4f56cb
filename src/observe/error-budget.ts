/**
 * A read-after-write service-level objective: how much of its error budget is left, how fast it burns, and who is told.
 */

import { listen, publish } from '../core/events/events.ts'
import { checkDatabase } from '../core/support/check-database.ts'
import { CALLBACK, CLOCK, MAX_TIMER_MS, number, object } from '../core/support/kinds.ts'
import { checkOptions, type Kind, type Kinds, withDefaults } from '../core/support/options.ts'
import { type Clock, systemClock, type Timer } from '../core/time/clock.ts'
import { Hysteresis } from '../core/time/hysteresis.ts'
import type { Observed, ObservedNode } from '../database/observed.ts'
import type { RegionLag } from '../modes/regions/region-lag.ts'
import { type Burn, BurnRate, HOLD_MS, RELEASE, type Severity } from './burn-rate.ts'

/** The service level objectives for reads. */
export interface Objective {
  /** The fraction of canary reads that may miss their own write. Default 1e-6. */
  readonly violations?: number
  /** The limit for the 99th percentile of added read latency, in milliseconds. Default 20. */
  readonly addedLatencyP99Ms?: number
  /** The maximum replication lag of any usable server in a region, and between regions, in milliseconds. Default 1 000. */
  readonly regionLagMs?: number
  /** The fraction of reads that may fail or fall back, for example from a replica to the primary. Default 0.05. */
  readonly fallbackShare?: number
}

/** The defaults of an {@link Objective}. */
const OBJECTIVE_DEFAULTS: Required<Objective> = Object.freeze({
  violations: 1e-6,
  addedLatencyP99Ms: 20,
  regionLagMs: 1_000,
  fallbackShare: 0.05,
})

/** What is alerted on. */
export type AlertName = 'violations' | 'addedLatency' | 'fallbackShare' | `regionLag ${string}`

/** An objective is missed (`firing`), or is met again (`resolved`). */
export interface Alert {
  readonly db: string
  readonly name: AlertName
  readonly state: 'firing' | 'resolved'
  readonly severity: Severity
  /** For people. */
  readonly message: string
  /** The burn rate. Absent in alerts about a region's replication lag. */
  readonly burn?: Burn
}

export interface ErrorBudgetOptions {
  /** The limits to watch. Default: those that {@link Objective} names. */
  readonly objective?: Objective
  /**
   * Called when an alert fires, changes severity or resolves, like the `tidemark:alert` event. Errors that it throws are
   * logged.
   */
  readonly onAlert?: (alert: Alert) => void | Promise<void>
  /** The interval between checks of the objective, in milliseconds. Default 10 000. */
  readonly everyMs?: number
  /** The source of time and timers, which tests can replace with a virtual one. Default: the system clock. */
  readonly clock?: Clock
}

const OPTIONS: Kinds<ErrorBudgetOptions> = {
  objective: object('an object of limits'),
  onAlert: CALLBACK,
  everyMs: number({ min: 1, max: MAX_TIMER_MS }),
  clock: CLOCK,
}
const SHARE: Kind = {
  expected: 'a share of reads, greater than 0 and less than 1',
  fits: value => typeof value === 'number' && value > 0 && value < 1,
}
const OBJECTIVE: Kinds<Objective> = {
  violations: SHARE,
  addedLatencyP99Ms: number({ above: 0 }),
  regionLagMs: number({ above: 0 }),
  fallbackShare: SHARE,
}

/** The state of one objective's error budget. */
export interface BudgetStatus {
  readonly name: AlertName
  /** The bad events, in words. */
  readonly meaning: string
  /** The fraction of events that may be bad. */
  readonly budget: number
  /** The burn rates over 5 minutes, 1 hour and 6 hours, as multiples of the allowed rate. `undefined` if there were no events. */
  readonly burns: readonly (number | undefined)[]
  /** The fraction of the last three days' budget that is left. It is negative if the budget is overspent. */
  readonly left: number
}

const BURN_WINDOWS_MS = [300_000, 3_600_000, 21_600_000] as const
/** Reads of the short window below which shares say nothing; one violation is one too many. */
const MIN_READS = 100
/** Regions whose lag is watched; a configuration has a handful. */
const MAX_REGIONS = 100

/**
 * Tracks a database's error budget until you call `close`. Violations are counted only with `db.canary()`, because nothing
 * else knows what a read should have seen. Throws {@link ConfigurationError} for an invalid objective.
 */
export function errorBudget(db: Observed, options: ErrorBudgetOptions = {}): ErrorBudget {
  return new ErrorBudget(db, options)
}

/** Compares a database's reads and replicas with an objective, and alerts in this process. */
export class ErrorBudget {
  readonly objective: Required<Objective>
  readonly #db: Observed
  readonly #clock: Clock
  readonly #onAlert: ErrorBudgetOptions['onAlert']
  readonly #rates: ReadonlyMap<AlertName, BurnRate>
  readonly #lags = new Map<string, Hysteresis>()
  readonly #lagsBetween = new Map<string, Hysteresis>()
  readonly #active = new Map<AlertName, Alert>()
  readonly #stop: () => void
  #timer: Timer | undefined

  /** @internal Use {@link errorBudget}. */
  constructor(db: Observed, options: ErrorBudgetOptions) {
    checkDatabase('errorBudget()', db, 'status')
    checkOptions('errorBudget()', options, OPTIONS)
    const { objective = {}, onAlert, everyMs = 10_000, clock = systemClock } = options
    checkOptions('the objective of errorBudget()', objective, OBJECTIVE)
    this.objective = withDefaults(OBJECTIVE_DEFAULTS, objective)
    this.#db = db
    this.#clock = clock
    this.#onAlert = onAlert
    const violations = new BurnRate(this.objective.violations, 1)
    const latency = new BurnRate(0.01, MIN_READS)
    const fallbacks = new BurnRate(this.objective.fallbackShare, MIN_READS)
    this.#rates = new Map([
      ['violations', violations],
      ['addedLatency', latency],
      ['fallbackShare', fallbacks],
    ])

    this.#stop = listen(db.name, {
      'tidemark:read': ({ waitedMs, fallback }) => {
        const now = clock.now()
        latency.add(now, waitedMs > this.objective.addedLatencyP99Ms)
        fallbacks.add(now, fallback !== undefined)
      },
      // It has fallen off its ladder.
      'tidemark:refused': () => fallbacks.add(clock.now(), true),
      'tidemark:canary': ({ violated, failed }) => {
        if (failed === undefined) violations.add(clock.now(), violated)
      },
    })

    const again = () => {
      // The timer comes first, so that `close()` in `onAlert` cancels it.
      this.#timer = clock.setTimer(again, everyMs)
      this.look()
    }
    this.#timer = clock.setTimer(again, everyMs)
  }

  /** Alerts that are firing. */
  get alerts(): readonly Alert[] {
    return [...this.#active.values()]
  }

  /** The burn rates, and the budget that is left, for each objective that is a share of reads. */
  status(): readonly BudgetStatus[] {
    const now = this.#clock.now()
    return [...this.#rates].map(([name, rate]) => ({
      name,
      meaning: this.#meaningOf(name),
      budget: rate.budget,
      burns: BURN_WINDOWS_MS.map(windowMs => rate.over(windowMs, now)),
      left: rate.left(now),
    }))
  }

  /** Checks the objective now, without waiting for `everyMs`. */
  look(): void {
    const now = this.#clock.now()
    for (const [name, rate] of this.#rates)
      this.#settle(name, rate.look(now), burn => describeBurn(name, this.#meaningOf(name), burn))

    const nodes = this.#db.status()
    this.#lookAtRegions(nodes, now)
    this.#lookBetweenRegions(nodes, now)
  }

  /** Stops watching. Idempotent. */
  close(): void {
    this.#stop()
    this.#timer?.cancel()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  #meaningOf(name: AlertName): string {
    if (name === 'violations') return 'canary reads that missed their own write'
    if (name === 'addedLatency') return `reads that waited over ${this.objective.addedLatencyP99Ms} ms for replication`
    return 'reads that failed or fell back, because no replica qualified'
  }

  #settle(name: AlertName, burn: Burn | undefined, describe: (burn: Burn) => string): void {
    const active = this.#active.get(name)
    if (burn === undefined) {
      if (active !== undefined) this.#report({ ...active, state: 'resolved', message: `${name}: over` })
      return
    }
    const alert: Alert = { db: this.#db.name, name, state: 'firing', severity: burn.severity, message: describe(burn), burn }
    if (active?.severity === burn.severity) this.#active.set(name, alert)
    else this.#report(alert)
  }

  #lookAtRegions(nodes: readonly ObservedNode[], now: number): void {
    // An idle process does not ask its servers, so their lag is not known. Alerts stay as they are.
    if (nodes.some(node => node.ageMs > 0)) {
      for (const state of this.#lags.values()) state.skip()
      return
    }

    const lagMs = new Map<string, number>()
    for (const { region = '', role, usable, balanced, stalenessMs } of nodes) {
      if (role === 'primary' || !usable || balanced) continue
      // Not known is not fine: a replica of another history, or further back than is remembered.
      lagMs.set(region, Math.max(lagMs.get(region) ?? 0, stalenessMs ?? Number.POSITIVE_INFINITY))
    }

    for (const region of new Set([...lagMs.keys(), ...this.#lags.keys()])) {
      const known = this.#lags.get(region)
      if (known === undefined && this.#lags.size >= MAX_REGIONS) continue
      const state = known ?? new Hysteresis(this.objective.regionLagMs)
      this.#lags.set(region, state)
      const lag = lagMs.get(region) ?? 0
      if (state.update(lag, now)) this.#report(regionAlert(this.#db.name, region, state.raised, lag))
    }
  }

  /** Without a canary nothing is measured, and the alerts stay as they are. */
  #lookBetweenRegions(nodes: readonly ObservedNode[], now: number): void {
    const lags = nodes.flatMap(({ regionLag = [] }) => regionLag)
    if (lags.length === 0) for (const state of this.#lagsBetween.values()) state.skip()

    for (const lag of lags) {
      const state = this.#lagsBetween.getOrInsertComputed(lag.from, () => new Hysteresis(this.objective.regionLagMs))
      if (state.update(lag.lagMs, now)) this.#report(remoteRegionAlert(this.#db.name, lag, state.raised))
    }
  }

  #report(alert: Alert): void {
    if (alert.state === 'firing') this.#active.set(alert.name, alert)
    else this.#active.delete(alert.name)
    publish('tidemark:alert', () => alert)
    void this.#call(alert)
  }

  /** Never rejects. */
  async #call(alert: Alert): Promise<void> {
    try {
      await this.#onAlert?.(alert)
    } catch (cause) {
      publish('tidemark:warning', () => ({ db: this.#db.name, message: 'onAlert threw', cause }))
    }
  }
}

function regionAlert(db: string, region: string, raised: boolean, lagMs: number): Alert {
  const where = region === '' ? 'replicas without a region' : `replicas of ${region}`
  const far = Number.isFinite(lagMs) ? `${Math.round(lagMs)} ms behind at most` : 'behind by an unknown amount'
  const message = raised ? `${where} were ${far}` : `${where} have caught up`
  return { db, name: `regionLag ${region}`, state: raised ? 'firing' : 'resolved', severity: 'page', message }
}

function remoteRegionAlert(db: string, { from, lagMs, reachable }: RegionLag, raised: boolean): Alert {
  const problem = reachable
    ? `replication from region ${from} was ${Math.round(lagMs)} ms behind`
    : `region ${from} is unreachable, so its writes may not be arriving`
  const message = raised ? problem : `replication from region ${from} has caught up`
  return { db, name: `regionLag from ${from}`, state: raised ? 'firing' : 'resolved', severity: 'page', message }
}

function describeBurn(name: AlertName, meaning: string, { longBurn, shortBurn, longMs, shortMs, threshold }: Burn): string {
  const over = `${longBurn.toFixed(1)}× over ${duration(longMs)}, ${shortBurn.toFixed(1)}× over ${duration(shortMs)}`
  const burns = `${name}: the error budget burns ${over}, by ${meaning}`
  if (Math.min(longBurn, shortBurn) >= threshold) return `${burns} (the alert's threshold is ${threshold}×)`

  const end = `the rate over ${duration(shortMs)} has stayed below ${(threshold * RELEASE).toFixed(1)}× for ${duration(HOLD_MS)}`
  return `${burns}. Both rates had reached the threshold of ${threshold}×, and the alert ends once ${end}`
}

function duration(ms: number): string {
  return ms < 3_600_000 ? `${ms / 60_000} min` : `${ms / 3_600_000} h`
}
