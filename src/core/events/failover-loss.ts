/** What a process knows of the commits that a failover or a restore may have lost. It needs no tokens. */
export interface FailoverLoss {
  /**
   * - `possibly-lost`: the new primary lacks a part of the log that this process saw on the old one
   * - `unknown`: Tidemark cannot determine the fork point, and so cannot verify that part
   * - `unseen`: nothing is known to be missing, but the old primary may have committed more after it was last polled
   */
  readonly verdict: 'possibly-lost' | 'unknown' | 'unseen'
  /** The new primary. */
  readonly node: string
  /**
   * The commits from before this time are preserved, in milliseconds since 1970. `undefined`: the affected commits began before
   * this process did.
   */
  readonly from: number | undefined
  /** When this process found the new primary, in milliseconds since 1970. */
  readonly until: number
}

const FINDINGS: Readonly<Record<FailoverLoss['verdict'], string>> = {
  'possibly-lost': 'lacks the end of the log that this process saw, so commits are possibly lost',
  unknown: 'may lack the end of the log that this process saw, so Tidemark cannot tell whether commits are lost',
  unseen: 'has taken over, and Tidemark cannot tell whether commits after its last poll are lost',
}

/** One sentence for the log and the dashboard. */
export function describeLoss({ verdict, node, from, until }: FailoverLoss): string {
  const start = from === undefined ? 'before this process began' : new Date(from).toISOString()
  return `${node} ${FINDINGS[verdict]}: from ${start} to ${new Date(until).toISOString()}`
}
