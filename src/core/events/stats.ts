/**
 * Counts what a Tidemark database object has done since it was opened, for `db.stats()`.
 *
 * The counts come from published events, so the code that serves queries does not know about them. The number
 * of different names is limited. So rungs or policies with ever new names cannot use up the memory.
 */
import { isLater } from '../position/timeline.ts'
import { type Events, type Listeners, listen } from './events.ts'
import type { FailoverLoss } from './failover-loss.ts'
import { Histogram, type HistogramSnapshot } from './histogram.ts'
import type { Outcome } from './outcome.ts'

/** The greatest number of names that are counted separately, for example names of rungs. All others count as {@link OTHER}. */
export const MAX_NAMES = 50
export const OTHER = 'other'

/** A count for each name. A name that has not occurred is absent. */
export type Counts = Readonly<Record<string, number>>

/**
 * The results of the canary, which writes a row and reads it back. `reads` counts the tests that got a response,
 * `violations` the responses that missed the row despite their guarantee, and `failures` the tests that got no response.
 */
export interface CanaryStats {
  readonly reads: number
  readonly violations: number
  readonly failures: number
}

/** The result of `db.stats()`: what this process has done since it opened the database. */
export interface Stats {
  readonly reads: {
    /** All reads that were served, by any server or cache. */
    readonly total: number
    /** Reads by how they were served, such as `replica` or `primary`. */
    readonly byRung: Counts
    /** Reads by the guarantee that they achieved. */
    readonly byGuarantee: Counts
    /** Reads by rung and guarantee together. The keys are `<rung> <guarantee>`. */
    readonly byRungAndGuarantee: Counts
    /** Reads that fell back to the primary or to a weaker rung, by reason. See `Outcome.fallback`. */
    readonly fallbacks: Counts
    /** All reads that the primary served, by {@link PrimaryReason}. In a dry run, `replicas-off` estimates the offload. */
    readonly onPrimary: Counts
    /**
     * Read time: milliseconds from sending a read until its answer, summed over all servers, and on the primary by reason. It
     * excludes waits for replication or for a connection. The library's cursors and streams have none, since their reader sets the pace.
     */
    readonly timeMs: { readonly total: number; readonly onPrimary: Counts }
    /** Reads that another region served, by its name. Absent until the first. */
    readonly byRemoteRegion?: Counts
    /** Reads that reported a possibly lost write of their session. */
    readonly possiblyLost: number
    /** Failed reads, by error code. */
    readonly refused: Counts
    /** Reads that were retried on another server, by reason. */
    readonly reroutes: Counts
  }
  /** How long reads waited for replication, in milliseconds. The first bucket, 0, holds the reads that did not wait. */
  readonly addedLatency: HistogramSnapshot
  /** Waits for a replica to catch up or for another region's writes, by their result. */
  readonly waits: { readonly succeeded: number; readonly 'timed-out': number; readonly skipped: number }
  readonly writes: {
    /** Committed writes whose position is known. */
    readonly certain: number
    /** Writes that may or may not have committed, because the server's response was lost. */
    readonly uncertain: number
    /** Writes that enough servers applied in time, by write policy. `unreached` counts the others. */
    readonly reached: Counts
    readonly unreached: Counts
    /** Writes that commit wait delayed for all of `commitWaitMs`, by the server that was missing them. Absent until the first. */
    readonly heldBy?: Counts
    /** Writes that commit wait acknowledged without waiting for an out-of-sync replica. Absent until the first. */
    readonly skippedReplica?: number
  }
  /** Tokens that sessions have issued and received. `rejected` is counted by reason. */
  readonly tokens: { readonly issued: number; readonly accepted: number; readonly merged: number; readonly rejected: Counts }
  /** `tidemark:request-problem` events, by problem. Absent until the first. */
  readonly requestProblems?: Counts
  /** Quorum reads, by the number of servers queried. */
  readonly quorums: Counts
  /** Cache lookups by result. `fenced` is the shared cache, and `session` holds each user's own recent values. */
  readonly cache: { readonly fenced: Counts; readonly session: Counts }
  /** Reports of possibly lost writes, by {@link Verdict}. */
  readonly lostWrites: Counts
  /** What failovers and restores may have lost, in every mode: their number by verdict, and the last one. Absent until the first. */
  readonly failoverLosses?: { readonly byVerdict: Counts; readonly last: FailoverLoss }
  /** How often another server became the primary. On PostgreSQL, that includes a promotion behind the same address. */
  readonly failovers: number
  /** Waits for the next primary: how many are in progress, and the results and total time of the others. Absent before the first. */
  readonly failoverWaits?: { readonly waiting: number; readonly byResult: Counts; readonly waitedMs: number }
  /** The results of `db.canary()`, by path. */
  readonly canary: Readonly<Record<string, CanaryStats>>
  /** The number of `tidemark:warning` events. */
  readonly warnings: number
}

/** Counts by name, for at most {@link MAX_NAMES} names. */
class Counter {
  readonly #counts = new Map<string, { count: number }>()
  add(name: string, by = 1): void {
    const known = this.#counts.get(name)
    if (known !== undefined) known.count += by
    else if (this.#counts.size < MAX_NAMES || name === OTHER) this.#counts.set(name, { count: by })
    else this.add(OTHER, by)
  }
  get(name: string): number {
    return this.#counts.get(name)?.count ?? 0
  }
  entries(): [name: string, count: number][] {
    return [...this.#counts].map(([name, { count }]) => [name, count])
  }
  snapshot(): Counts {
    return Object.fromEntries(this.entries())
  }
}

/** Counts reads by guarantee and rung. Each read increments one counter; sums are computed only for a snapshot. */
class ReadCounter {
  readonly #rungs = new Map<Outcome['guarantee'], Counter>()
  add({ rung, guarantee }: Outcome): void {
    const known = this.#rungs.get(guarantee)
    const rungs = known ?? new Counter()
    if (known === undefined) this.#rungs.set(guarantee, rungs)
    rungs.add(rung)
  }
  snapshot(): Pick<Stats['reads'], 'byRung' | 'byGuarantee' | 'byRungAndGuarantee'> {
    const [byRung, byGuarantee, byRungAndGuarantee] = [new Counter(), new Counter(), new Counter()]
    for (const [guarantee, rungs] of this.#rungs) {
      for (const [rung, count] of rungs.entries()) {
        byRung.add(rung, count)
        byGuarantee.add(guarantee, count)
        byRungAndGuarantee.add(`${rung} ${guarantee}`, count)
      }
    }

    return {
      byRung: byRung.snapshot(),
      byGuarantee: byGuarantee.snapshot(),
      byRungAndGuarantee: byRungAndGuarantee.snapshot(),
    }
  }
}

/** Counts the events of the database with the name `db`, from the call of `open` until `close`. */
export class StatsCollector {
  readonly #db: string
  #unlisten = () => {}
  readonly #reads = new ReadCounter()
  readonly #fallbacks = new Counter()
  readonly #onPrimary = new Counter()
  readonly #msOnPrimary = new Counter()
  readonly #remoteReads = new Counter()
  readonly #refused = new Counter()
  readonly #reroutes = new Counter()
  readonly #waits = new Counter()
  readonly #reached = new Counter()
  readonly #unreached = new Counter()
  readonly #heldBy = new Counter()
  readonly #rejected = new Counter()
  readonly #requestProblems = new Counter()
  readonly #quorums = new Counter()
  readonly #caches = { fenced: new Counter(), session: new Counter() }
  readonly #lost = new Counter()
  readonly #losses = new Counter()
  #lastLoss: FailoverLoss | undefined
  #failoverWaits: Stats['failoverWaits']
  #primaryTimeline: string | undefined
  readonly #canaryReads = new Counter()
  readonly #canaryViolations = new Counter()
  readonly #canaryFailures = new Counter()
  readonly #addedLatency = new Histogram()
  readonly #plain = {
    reads: 0,
    readMs: 0,
    possiblyLost: 0,
    certain: 0,
    uncertain: 0,
    skippedReplica: 0,
    issued: 0,
    accepted: 0,
    merged: 0,
    failovers: 0,
    warnings: 0,
  }

  constructor(db: string) {
    this.#db = db
  }

  open(): void {
    this.#unlisten()
    this.#unlisten = listen(this.#db, this.#counting())
  }

  close(): void {
    this.#unlisten()
  }

  snapshot(): Stats {
    const plain = this.#plain
    return {
      reads: {
        total: plain.reads,
        ...this.#reads.snapshot(),
        fallbacks: this.#fallbacks.snapshot(),
        onPrimary: this.#onPrimary.snapshot(),
        timeMs: { total: plain.readMs, onPrimary: this.#msOnPrimary.snapshot() },
        ...(this.#remoteReads.entries().length > 0 && { byRemoteRegion: this.#remoteReads.snapshot() }),
        possiblyLost: plain.possiblyLost,
        refused: this.#refused.snapshot(),
        reroutes: this.#reroutes.snapshot(),
      },
      addedLatency: this.#addedLatency.snapshot(),
      waits: {
        succeeded: this.#waits.get('succeeded'),
        'timed-out': this.#waits.get('timed-out'),
        skipped: this.#waits.get('skipped'),
      },
      writes: {
        certain: plain.certain,
        uncertain: plain.uncertain,
        reached: this.#reached.snapshot(),
        unreached: this.#unreached.snapshot(),
        ...(this.#heldBy.entries().length > 0 && { heldBy: this.#heldBy.snapshot() }),
        ...(plain.skippedReplica > 0 && { skippedReplica: plain.skippedReplica }),
      },
      tokens: { issued: plain.issued, accepted: plain.accepted, merged: plain.merged, rejected: this.#rejected.snapshot() },
      ...(this.#requestProblems.entries().length > 0 && { requestProblems: this.#requestProblems.snapshot() }),
      quorums: this.#quorums.snapshot(),
      cache: { fenced: this.#caches.fenced.snapshot(), session: this.#caches.session.snapshot() },
      lostWrites: this.#lost.snapshot(),
      ...(this.#lastLoss && { failoverLosses: { byVerdict: this.#losses.snapshot(), last: this.#lastLoss } }),
      failovers: plain.failovers,
      ...(this.#failoverWaits && { failoverWaits: this.#failoverWaits }),
      canary: this.#canary(),
      warnings: plain.warnings,
    }
  }

  #canary(): Record<string, CanaryStats> {
    const paths = new Set([...Object.keys(this.#canaryReads.snapshot()), ...Object.keys(this.#canaryFailures.snapshot())])
    return Object.fromEntries(
      [...paths].map(path => [
        path,
        {
          reads: this.#canaryReads.get(path),
          violations: this.#canaryViolations.get(path),
          failures: this.#canaryFailures.get(path),
        },
      ]),
    )
  }

  #countRead(outcome: Outcome): void {
    const { fallback, reason, region, wait, waitedMs, possiblyLost } = outcome
    this.#plain.reads++
    this.#reads.add(outcome)
    this.#addedLatency.record(waitedMs)

    if (fallback !== undefined) this.#fallbacks.add(fallback)
    if (reason !== undefined) this.#onPrimary.add(reason)
    if (region !== undefined) this.#remoteReads.add(region)
    if (wait !== undefined) this.#waits.add(wait)
    if (possiblyLost) this.#plain.possiblyLost++
  }

  /** At a hosted provider the primary keeps its address, so only the timeline shows a failover. */
  #countFailover({ node, previous, lineage }: Events['tidemark:primary']): void {
    const isOtherAddress = previous !== undefined && previous !== node
    if (isOtherAddress || isLater(lineage, this.#primaryTimeline)) this.#plain.failovers++
    this.#primaryTimeline = lineage
  }

  #countFailoverWait({ state, waitedMs }: Events['tidemark:failover-wait']): void {
    const before: Stats['failoverWaits'] = this.#failoverWaits ?? { waiting: 0, byResult: {}, waitedMs: 0 }
    if (state === 'waiting') {
      this.#failoverWaits = { ...before, waiting: before.waiting + 1 }
      return
    }

    this.#failoverWaits = {
      waiting: state === 'refused' ? before.waiting : before.waiting - 1,
      byResult: { ...before.byResult, [state]: (before.byResult[state] ?? 0) + 1 },
      waitedMs: before.waitedMs + waitedMs,
    }
  }

  #counting(): Listeners {
    const plain = this.#plain
    return {
      'tidemark:read': outcome => this.#countRead(outcome),
      'tidemark:read-time': ({ reason, durationMs }) => {
        plain.readMs += durationMs
        if (reason !== undefined) this.#msOnPrimary.add(reason, durationMs)
      },
      'tidemark:refused': ({ code, wait }) => {
        this.#refused.add(code)
        if (wait !== undefined) this.#waits.add(wait)
      },
      'tidemark:reroute': ({ reason }) => this.#reroutes.add(reason),
      'tidemark:write': ({ position }) => {
        if (position === undefined) plain.uncertain++
        else plain.certain++
      },
      'tidemark:acknowledged': ({ policy, reached, lacking = [], skipped = [] }) => {
        const counter = reached ? this.#reached : this.#unreached
        counter.add(policy)
        for (const node of lacking) this.#heldBy.add(node)
        if (skipped.length > 0) plain.skippedReplica++
      },
      'tidemark:token': ({ issued, accepted, merged }) => {
        plain.issued += issued
        plain.accepted += accepted
        plain.merged += merged
      },
      'tidemark:token-rejected': ({ reason }) => this.#rejected.add(reason),
      'tidemark:request-problem': ({ problem }) => this.#requestProblems.add(problem),
      'tidemark:quorum': ({ size }) => this.#quorums.add(String(size)),
      'tidemark:cache': ({ cache, result }) => this.#caches[cache].add(result),
      'tidemark:possibly-lost': ({ verdict }) => this.#lost.add(verdict),
      'tidemark:failover-loss': ({ verdict, node, from, until }) => {
        this.#losses.add(verdict)
        this.#lastLoss = { verdict, node, from, until }
      },
      'tidemark:primary': event => this.#countFailover(event),
      'tidemark:failover-wait': event => this.#countFailoverWait(event),
      'tidemark:canary': ({ path, violated, failed }) => {
        if (failed !== undefined) this.#canaryFailures.add(path)
        else this.#canaryReads.add(path)
        if (violated) this.#canaryViolations.add(path)
      },
      'tidemark:warning': () => {
        plain.warnings++
      },
    }
  }
}
