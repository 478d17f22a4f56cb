/** Explains that held writes may be why the primary's pool has no connection for a caller. */
import type { CommitWait } from './commit-wait.ts'

/** Programs compare the message and the code of the driver's error. So the words go into its `cause`, and into the log. */
export function explainFullPool(error: unknown, commitWait: CommitWait | undefined, warn: (message: string) => void): void {
  if (commitWait?.isHolding !== true || !(error instanceof Error)) return
  const words =
    'no connection to the primary was free while commit wait held writes. A checked-out client keeps its connection while its ' +
    `write is held, for up to ${commitWait.boundMs} ms. Look for a lagging replica, or enlarge the pool (docs/operation/connections.md#pool-sizes)`
  error.cause ??= new Error(words)
  warn(words)
}
