import type { EngineNode, Lease } from '../../core/engine/engine.ts'
import type { CommitWait } from '../commit-wait/commit-wait.ts'
import type { ModeContext } from '../mode-context.ts'
import type { Callers } from '../order/callers.ts'
import type { Commits } from './commits.ts'

/** What the commit trackers of one database share. */
export interface CommitParts {
  readonly context: ModeContext<Lease, EngineNode>
  readonly commits: Commits
  readonly callers: Callers
  /** `undefined`: commit wait is not configured. */
  readonly commitWait: CommitWait | undefined
}

/** Whether an option of the database makes every commit wait, also one without a session. */
export function holdsEveryCommit({ context, commitWait }: CommitParts): boolean {
  return commitWait !== undefined || context.writePolicy !== undefined
}
