/**
 * Notices when replication lag, or one statement, keeps most reads on the primary for minutes. With the guarantee `latest`
 * every answer is still right then, so nothing else would tell a team that its replicas are idle.
 */

import type { OperatorLog } from '../events/operator-log.ts'
import type { PrimaryReason } from '../events/primary-reason.ts'
import type { Listed } from '../events/primary-statements.ts'
import type { ReadCounts } from '../events/read-time.ts'
import { HYSTERESIS_DEFAULTS, Hysteresis } from '../time/hysteresis.ts'
import type { AdviceHost } from './advice.ts'
import { describeReasons, MIN_READS, percent, type ReadSums, readsSince } from './describe-reasons.ts'

/** Shares are measured over at least this time, and over at least `MIN_READS` reads. */
const WINDOW_MS = 60_000
/** With the first window, the problem has lasted for three minutes when it is logged. */
const HOLD_MS = 2 * WINDOW_MS
const MOST = 0.5

/** These reads are on the primary on purpose, or for a cause that has its own log line. */
const NOT_COUNTED: readonly PrimaryReason[] = ['primary-pool', 'requested', 'no-table', 'no-replica']

export interface LowOffloadNotice {
  /** One sentence with the primary's share of the reads. */
  readonly headline: string
  /** The largest causes, each with its remedy. */
  readonly details: readonly string[]
}

export interface LowOffloadParts {
  readonly log: Pick<OperatorLog, 'info' | 'warn'>
  readonly host: AdviceHost | undefined
  /** The counts since the database was opened. */
  reads(): ReadCounts
  /** Why reads cannot go by table, with the remedy. */
  logObstacle?(): string | undefined
}

interface Counts {
  readonly reads: ReadCounts
  readonly statements: readonly Listed[]
}

export class LowOffload {
  /** Set while the problem lasts. It contains no SQL, because the dashboard shows it. */
  notice: LowOffloadNotice | undefined
  readonly #parts: LowOffloadParts
  readonly #alarm = new Hysteresis(MOST, { ...HYSTERESIS_DEFAULTS, holdMs: HOLD_MS })
  /** The counts since the opening, when the current window began. */
  #window: Counts | undefined
  #nextCheckAt = Number.NEGATIVE_INFINITY

  constructor(parts: LowOffloadParts) {
    this.#parts = parts
  }

  /** Call it regularly while replicas are on. */
  update(now: number): void {
    if (now < this.#nextCheckAt) return
    this.#nextCheckAt = now + WINDOW_MS

    const totals = { reads: this.#parts.reads(), statements: this.#parts.host?.statements() ?? [] }
    const recent = this.#window && countsSince(this.#window, totals)
    if (recent !== undefined && recent.reads.total < MIN_READS) return

    this.#window = totals
    if (recent !== undefined) this.#judge(recent, now)
  }

  /** Forgets everything, because replicas are off. */
  reset(): void {
    this.#window = undefined
    this.notice = undefined
    this.#alarm.set(false)
  }

  #judge(recent: Counts, now: number): void {
    const { reads } = recent
    const { timeMs } = reads
    const isTimed = timeMs.total > 0
    // Many cheap reads are no load, and a few long ones may only have waited for locks. So both shares must be high.
    const share = Math.min(sumOf(reads) / reads.total, isTimed ? sumOf(timeMs) / timeMs.total : 1)
    const hasSwitched = this.#alarm.update(hasMainCause(recent) ? share : 0, now)
    const ofTime = isTimed ? `, and ${percent(sumOf(timeMs), timeMs.total)} of the read time` : ''
    const finding = `the primary has served ${percent(sumOf(reads), reads.total)} of the recent reads${ofTime}`

    if (this.#alarm.raised) {
      this.notice = { headline: `Replicas are underused: ${finding}.`, details: this.#causesOf({ reads, statements: [] }) }
      if (hasSwitched)
        this.#parts.log.warn(`replicas have been underused for minutes: ${finding}. ${this.#causesOf(recent).join(' ')}`)
    } else {
      this.notice = undefined
      if (hasSwitched) this.#parts.log.info(`neither lag nor one statement keeps most reads on the primary any more: ${finding}`)
    }
  }

  #causesOf({ reads, statements }: Counts): string[] {
    const { host, logObstacle } = this.#parts
    const causes = describeReasons({
      reads,
      statements,
      guarantee: 'latest',
      isProxy: host?.isProxy === true,
      remedies: host?.remedies,
    })
    const obstacle = reads.onPrimary.behind ? logObstacle?.() : undefined
    return obstacle === undefined
      ? causes
      : [...causes, `A lagging replica could serve the tables that have not changed, but ${obstacle}.`]
  }
}

function countsSince(before: Counts, now: Counts): Counts {
  const all = readsSince(before.reads, now.reads)
  const reads = { ...onlyCounted(all), timeMs: onlyCounted(all.timeMs) }

  const statements = now.statements.map(each => {
    const earlier = before.statements.find(({ text, reason }) => text === each.text && reason === each.reason)
    return { ...each, count: each.count - (earlier?.count ?? 0), timeMs: each.timeMs - (earlier?.timeMs ?? 0) }
  })
  return { reads, statements: statements.filter(({ reason }) => isCounted(reason)) }
}

function onlyCounted(all: ReadSums): ReadSums {
  const onPrimary = Object.fromEntries(Object.entries(all.onPrimary).filter(([reason]) => isCounted(reason)))
  return { total: all.total - (sumOf(all) - sumOf({ onPrimary })), onPrimary }
}

/** Whether lag with long chains, or one statement, accounts for most of the reads on the primary, or for most of their time. */
function hasMainCause({ reads, statements }: Counts): boolean {
  const isMostOf = (sums: ReadSums, measure: 'count' | 'timeMs') =>
    Math.max((sums.onPrimary.behind ?? 0) + (sums.onPrimary['long-chain'] ?? 0), ...statements.map(each => each[measure])) >
    MOST * sumOf(sums)
  return isMostOf(reads, 'count') || isMostOf(reads.timeMs, 'timeMs')
}

function isCounted(reason: string): boolean {
  return !NOT_COUNTED.includes(reason as PrimaryReason)
}

function sumOf({ onPrimary }: Pick<ReadSums, 'onPrimary'>): number {
  return Object.values(onPrimary).reduce((sum, count) => sum + count, 0)
}
