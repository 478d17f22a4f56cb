/** Tells the operator when the primary's pool has no connection for a caller. */
import type { CommitWait } from './commit-wait.ts'

/** Without this line, a pool whose clients are never released would hang in silence. */
export function describeLongWait(waitedMs: number, commitWait: CommitWait | undefined): string {
  const held = commitWait?.isHolding === true ? ', perhaps by writes that commit wait holds' : ''
  return `requests have waited for over ${waitedMs} ms for a connection to the primary, and are still waiting. The primary is slow, or all connections of the pool are in use${held}. To limit the wait, set connectTimeoutMs`
}

/** Programs compare the message and the code of the driver's error. So the words go into its `cause`, and into the log. */
export function explainFullPool(error: unknown, commitWait: CommitWait | undefined, warn: (message: string) => void): void {
  if (commitWait?.isHolding !== true || !(error instanceof Error)) return
  const words =
    'no connection to the primary was free while commit wait held writes. A checked-out client keeps its connection while its ' +
    `write is held, for up to ${commitWait.boundMs} ms. Look for a lagging replica, or enlarge the pool (docs/operation/connections.md#pool-sizes)`
  error.cause ??= new Error(words)
  warn(words)
}
