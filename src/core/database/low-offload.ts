/**
 * Notices when replication lag, or one statement, keeps most reads on the primary for minutes. With the guarantee `latest`
 * every answer is still right then, so nothing else would tell a team that its replicas are idle.
 */
import type { DryRunHost } from '../dry-run/dry-run.js'
import { describeReasons, MIN_READS, percent, type ReadCounts, readsSince } from '../dry-run/dry-run-result.js'
import type { OperatorLog } from '../events/operator-log.js'
import type { PrimaryReason } from '../events/primary-reason.js'
import type { PrimaryStatement } from '../events/primary-statements.js'
import { HYSTERESIS_DEFAULTS, Hysteresis } from '../support/hysteresis.js'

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
  readonly host: DryRunHost | undefined
  /** The counts since the database was opened. */
  reads(): ReadCounts
}

interface Counts {
  readonly reads: ReadCounts
  readonly statements: readonly PrimaryStatement[]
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
    const hasSwitched = this.#alarm.update(hasMainCause(recent) ? sumOf(reads) / reads.total : 0, now)
    const finding = `the primary has served ${percent(sumOf(reads), reads.total)} of the recent reads`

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
    const { host } = this.#parts
    return describeReasons({ reads, statements, guarantee: 'latest', isProxy: host?.isProxy === true, remedies: host?.remedies })
  }
}

function countsSince(before: Counts, now: Counts): Counts {
  const all = readsSince(before.reads, now.reads)
  const counted = Object.entries(all.onPrimary).filter(([reason]) => isCounted(reason))
  const others = { total: all.total, onPrimary: Object.fromEntries(counted) }
  const reads = { ...others, total: all.total - (sumOf(all) - sumOf(others)) }

  const countBefore = ({ text, reason }: PrimaryStatement) =>
    before.statements.find(each => each.text === text && each.reason === reason)?.count ?? 0
  const statements = now.statements.map(each => ({ ...each, count: each.count - countBefore(each) }))
  return { reads, statements: statements.filter(({ reason }) => isCounted(reason)) }
}

/** Whether lag, or one statement, accounts for most of the reads on the primary. */
function hasMainCause({ reads, statements }: Counts): boolean {
  const largest = Math.max(reads.onPrimary.behind ?? 0, ...statements.map(({ count }) => count))
  return largest > MOST * sumOf(reads)
}

function isCounted(reason: string): boolean {
  return !NOT_COUNTED.includes(reason as PrimaryReason)
}

function sumOf({ onPrimary }: ReadCounts): number {
  return Object.values(onPrimary).reduce((sum, count) => sum + count, 0)
}
