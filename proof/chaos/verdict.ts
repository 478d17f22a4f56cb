/** The result of a run. */
import { checkHistory, type HistoryReport } from '../../src/testing/index.ts'
import type { ChaosRun } from './run-chaos.ts'

export interface ChaosVerdict {
  readonly ops: number
  readonly faults: Readonly<Record<string, number>>
  readonly violations: number
  /** The values that reads with the guarantee `latest` showed, and that the checker compared with everybody's writes. */
  readonly latestChecked: number
  /** Reads with a guarantee that replicas served. If the primary serves all, a run proves nothing. */
  readonly replicaReads: number
  /** Writes with commit wait that did not wait for a replica, because it was out of sync. */
  readonly skippedReplica: number
  readonly lostReported: number
  /** Lost writes that were not reported. Every device reads once more at the end, so each loss could have been reported. */
  readonly lostUnreported: number
  /** Only with proxies: all lost writes. Without a token, nobody knows their authors, so they cannot be reported. */
  readonly lostWithoutToken?: number
  readonly worstStallMs: number
}

export interface Evaluation {
  readonly verdict: ChaosVerdict
  /** Reads with commit wait that replicas served. */
  readonly withCommitWait: number
  /** The checker's report with devices as sessions; below, with users as sessions. See `Trace`. */
  readonly byDevice: HistoryReport
  readonly byUser: HistoryReport
}

export async function evaluate({ faults, trace, proxy, skippedReplica }: ChaosRun): Promise<Evaluation> {
  const byDevice = await checkHistory(trace.byDevice())
  const byUser = await checkHistory(trace.byUser())
  const { reported, total } = byDevice.lostWrites
  const verdict = {
    ops: trace.operations,
    faults,
    violations: byDevice.violationCount + byUser.violationCount,
    latestChecked: byDevice.rules.latest.checked,
    replicaReads: trace.replicaReads,
    skippedReplica,
    lostReported: reported,
    lostUnreported: proxy ? 0 : total - reported,
    ...(proxy && { lostWithoutToken: total }),
    worstStallMs: Math.round(trace.worstStallMs),
  }
  return { verdict, withCommitWait: trace.replicaReadsWithCommitWait, byDevice, byUser }
}

export function holds({ violations, lostUnreported }: ChaosVerdict): boolean {
  return violations === 0 && lostUnreported === 0
}

/** The requested kinds of faults that never happened. The run proves nothing about them. */
export function missing({ faults }: ChaosVerdict): string[] {
  return Object.keys(faults).filter(kind => faults[kind] === 0)
}
