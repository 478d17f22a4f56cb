/** The modes of statements without a session, where the database's guarantee is commit wait. Each changes the default. */

import type { Mode } from '../../core/seam/mode.ts'
import { needsWithoutSession } from '../../core/seam/read-needs.ts'
import { withoutDegrading } from '../strategies/with-primary.ts'
import type { CommitWaitFences } from './commit-wait-fences.ts'

/** A read sees every write that was acknowledged with commit wait. */
export function commitWaitMode(latest: Mode, fences: CommitWaitFences): Mode {
  return {
    ...latest,
    needs: read => needsWithoutSession('commit-wait', read),
    fence: (read, ladder) => (read.needs.guarantee === 'commit-wait' ? fences.of(read, ladder) : latest.fence(read, ladder)),
  }
}

/**
 * A job may write by what it reads, so it gets `latest` in place of commit wait. The application has not asked for that, so the
 * database's ladder must neither degrade nor refuse such a read.
 */
export function jobMode(latest: Mode): Mode {
  return {
    ...latest,
    ladder(read) {
      const isPrecaution = read.options.guarantee === undefined && read.options.ladder === undefined
      return isPrecaution ? withoutDegrading(latest.ladder(read)) : latest.ladder(read)
    },
  }
}
