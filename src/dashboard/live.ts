/** Collects the dashboard's data once a second, for all open pages together. The amount of stored data is limited. */

import { type Events, listen } from '../core/events/events.ts'
import { describeLoss } from '../core/events/failover-loss.ts'
import { type HistogramSnapshot, quantile, recordedBetween } from '../core/events/histogram.ts'
import { PRIMARY_REASONS } from '../core/events/primary-reason.ts'
import { reasonsByTime } from '../core/events/read-time.ts'
import type { Counts, Stats } from '../core/events/stats.ts'
import type { LowOffloadNotice } from '../core/notices/low-offload.ts'
import { readablePosition } from '../core/position/readable-position.ts'
import type { Clock, Timer } from '../core/time/clock.ts'
import type { Observed, ObservedNode } from '../database/observed.ts'
import type { DryRunResult } from '../modes/dry-run/dry-run-result.ts'
import { type BudgetState, budgetState, type ShownBudget } from './shown-budget.ts'

/** The charts' values at one moment. `null`: not known. */
export interface Point {
  /** Milliseconds since 1970. */
  readonly at: number
  /** For each node, and each other region as `from region <name>`, how old its data can be at most, in milliseconds. */
  readonly staleness: Readonly<Record<string, number | null>>
  /** The median time that reads waited for a replica to catch up, in milliseconds. `p99`: the 99th percentile. */
  readonly p50: number | null
  readonly p99: number | null
}

/** A possibly lost write or a rejected token. */
export interface Incident {
  readonly at: number
  readonly position?: string
  readonly verdict?: string
  readonly reason?: string
  readonly message?: string
}

/** Everything that the page shows. */
export interface State extends BudgetState {
  readonly name: string
  readonly point: Point
  readonly nodes: readonly ObservedNode[]
  readonly numbers: Readonly<Record<string, number | null>>
  /** Absent while replicas are on. Like `reasons`, it has no SQL. */
  readonly dryRun?: DryRunResult | undefined
  /** Present while lag or one statement keeps most reads on the primary. It has no SQL either. */
  readonly lowOffload?: LowOffloadNotice | undefined
  readonly rungs: readonly { readonly rung: string; readonly reads: number; readonly perSecond: number }[]
  /** Why reads ran on the primary, by their share of the read time. The page has no authentication, so it gets no SQL. */
  readonly reasons: readonly {
    readonly reason: string
    readonly meaning: string
    readonly reads: number
    readonly timeShare: number
  }[]
  /** The newest warnings that Tidemark wrote to the application's log. */
  readonly warnings: readonly Incident[]
  readonly lost: readonly Incident[]
  readonly rejected: readonly Incident[]
}

const REJECTIONS: Readonly<Record<Events['tidemark:token-rejected']['reason'], string>> = {
  malformed: 'it is no token, or was cut off on its way',
  oversized: 'it is longer than any token can be',
  'unsupported-version': 'a newer release of Tidemark issued it',
  'unknown-key': 'it was signed with a secret that this process does not have',
  'bad-signature': 'it was altered after it was signed',
  'other-user': 'it belongs to another user, as after a new login in the same browser',
  'from-the-future': 'the clock of the host that issued it is ahead. It is still honored',
}

const EVERY_MS = 1_000
/** Ten minutes: how far back the charts of a newly opened page reach. */
const MAX_POINTS = 600
const MAX_INCIDENTS = 20
/**
 * The page shows latency over the last ten seconds. Over a shorter time there would be too few reads, and the
 * values would jump.
 */
const LATENCY_WINDOW_TICKS = 10

/** The read counts of one moment. Their difference from the present counts gives reads per second and recent waiting times. */
interface Tick {
  readonly at: number
  readonly byRung: Counts
  readonly addedLatency: HistogramSnapshot
}

function reasonsOf({ reads }: Stats): State['reasons'] {
  return reasonsByTime(reads).map(({ reason, count, timeShare }) => ({
    reason,
    meaning: PRIMARY_REASONS[reason],
    reads: count,
    timeShare,
  }))
}

/** Collects the data and passes them to the open pages. */
export class Live {
  readonly #db: Observed
  readonly #clock: Clock
  readonly #budget: ShownBudget | undefined
  readonly #points: Point[] = []
  readonly #warnings: Incident[] = []
  readonly #lost: Incident[] = []
  readonly #rejected: Incident[] = []
  /** The counts of the last ten seconds, the oldest first. */
  readonly #ticks: Tick[] = []
  readonly #listeners = new Set<(state: State) => void>()
  readonly #unlisten: () => void
  #timer: Timer | undefined

  constructor(db: Observed, clock: Clock, budget?: ShownBudget) {
    this.#db = db
    this.#clock = clock
    this.#budget = budget

    const keep = (list: Incident[], incident: Omit<Incident, 'at'>) => {
      list.unshift({ at: clock.wallNow(), ...incident })
      if (list.length > MAX_INCIDENTS) list.pop()
    }

    this.#unlisten = listen(db.name, {
      'tidemark:warning': ({ message }) => keep(this.#warnings, { message }),
      'tidemark:possibly-lost': ({ position, verdict }: Events['tidemark:possibly-lost']) =>
        keep(this.#lost, { position, verdict, message: `${readablePosition(position)}: ${verdict}` }),
      'tidemark:failover-loss': loss => keep(this.#lost, { verdict: loss.verdict, message: describeLoss(loss) }),
      'tidemark:token-rejected': ({ reason }: Events['tidemark:token-rejected']) =>
        keep(this.#rejected, { reason, message: `${reason}: ${REJECTIONS[reason]}` }),
    })

    const again = () => {
      this.#tick()
      this.#timer = clock.setTimer(again, EVERY_MS)
    }
    again()
  }

  get points(): readonly Point[] {
    return this.#points
  }

  /** Calls `listener` once a second with everything that the page shows. The returned function ends these calls. */
  subscribe(listener: (state: State) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  close(): void {
    this.#timer?.cancel()
    this.#unlisten()
    this.#listeners.clear()
  }

  #tick(): void {
    // An idle database stops asking its servers for their positions. While a page is open, it must go on
    // asking.
    if (this.#listeners.size > 0) void this.#db.wake?.()
    const stats = this.#db.stats()
    const nodes = this.#db.status()
    const point = this.#point(nodes, stats)
    const rungs = this.#rungs(stats)
    this.#points.push(point)
    if (this.#points.length > MAX_POINTS) this.#points.shift()
    this.#ticks.push({ at: this.#clock.now(), byRung: stats.reads.byRung, addedLatency: stats.addedLatency })
    if (this.#ticks.length > LATENCY_WINDOW_TICKS) this.#ticks.shift()
    if (this.#listeners.size === 0) return

    const state: State = {
      name: this.#db.name,
      point,
      nodes,
      numbers: this.#numbers(stats),
      dryRun: this.#db.dryRunResult?.(),
      lowOffload: this.#db.lowOffload?.(),
      rungs,
      reasons: reasonsOf(stats),
      ...budgetState(this.#budget),
      warnings: this.#warnings,
      lost: this.#lost,
      rejected: this.#rejected,
    }
    for (const listener of this.#listeners) listener(state)
  }

  #point(nodes: readonly ObservedNode[], stats: Stats): Point {
    const recent = recordedBetween(this.#ticks[0]?.addedLatency, stats.addedLatency)
    const staleness = nodes.map(({ node, usable, stalenessMs, ageMs }) => {
      const isKnown = usable && ageMs === 0
      return [node, isKnown ? (stalenessMs ?? null) : null] as const
    })
    const regions = nodes.flatMap(({ regionLag = [] }) => regionLag.map(({ from, lagMs }) => [`from region ${from}`, lagMs]))

    return {
      at: this.#clock.wallNow(),
      staleness: Object.fromEntries([...staleness, ...regions]),
      p50: quantile(recent, 0.5) ?? null,
      p99: quantile(recent, 0.99) ?? null,
    }
  }

  #rungs({ reads }: Stats): State['rungs'] {
    const last = this.#ticks.at(-1)
    const seconds = last === undefined ? 1 : Math.max(0.001, (this.#clock.now() - last.at) / 1_000)
    return Object.entries(reads.byRung)
      .map(([rung, count]) => ({
        rung,
        reads: count,
        perSecond: last === undefined ? 0 : (count - (last.byRung[rung] ?? 0)) / seconds,
      }))
      .sort((a, b) => b.reads - a.reads)
  }

  #numbers({ reads, writes, canary, lostWrites, failovers, failoverLosses }: Stats): State['numbers'] {
    const paths = Object.values(canary)
    const sum = (values: readonly number[]) => values.reduce((total, value) => total + value, 0)
    const onReplicas = reads.total - sum(Object.values(reads.onPrimary)) - (reads.byRung.sessionCache ?? 0)
    const { timeMs } = reads
    return {
      reads: reads.total,
      replicaShare: reads.total === 0 ? null : onReplicas / reads.total,
      // Without a read on a replica, rounding could leave the two sums slightly apart.
      replicaTimeShare: timeMs.total === 0 ? null : onReplicas && 1 - sum(Object.values(timeMs.onPrimary)) / timeMs.total,
      fallbackShare: reads.total === 0 ? null : sum(Object.values(reads.fallbacks)) / reads.total,
      refused: sum(Object.values(reads.refused)),
      violations: sum(paths.map(({ violations }) => violations)),
      canaryReads: sum(paths.map(path => path.reads)),
      writes: writes.certain + writes.uncertain,
      remoteReads: sum(Object.values(reads.byRemoteRegion ?? {})),
      skippedReplica: writes.skippedReplica ?? 0,
      possiblyLost: sum(Object.values(lostWrites)),
      unverifiedFailovers: sum(Object.values(failoverLosses?.byVerdict ?? {})),
      losingFailovers: failoverLosses?.byVerdict['possibly-lost'] ?? 0,
      failovers,
      waiting: this.#db.waiting,
    }
  }
}
