/** Mutants of the decision which server is the primary. */
import type { Mutant } from './mutant.ts'

const FILE = 'src/core/failover/choose-primary.ts'

const WATCH = 'src/core/topology/watch.ts'

export const SUCCESSION_MUTANTS: readonly Mutant[] = [
  {
    name: 'old-primary-taken',
    breaks: 'an old primary becomes the primary again when it comes back',
    edits: [{ file: FILE, find: 'outranks(claim, inUse, witnesses) &&', replace: 'claim.timelineId < inUse.timelineId &&' }],
    focus: { faults: ['split'] },
  },
  {
    name: 'newest-writer-taken',
    breaks: 'a standby that is promoted while the primary answers takes over',
    edits: [{ file: FILE, find: 'isSilent || isPromotedInDowntime(claim, now)', replace: 'true' }],
    focus: { faults: ['stray'] },
  },
  {
    name: 'stray-forgotten',
    breaks: 'a stray takes over when the primary becomes silent later',
    edits: [
      {
        file: 'src/core/failover/evidence.ts',
        find: 'claim.node === inUse.node || claim.isStray',
        replace: 'claim.node === inUse.node',
      },
    ],
    focus: { faults: ['stray'] },
  },
  {
    name: 'first-writer-taken',
    breaks: 'if several servers take writes, a starting process chooses any of them',
    edits: [{ file: FILE, find: 'decided.length === 1 ? decided', replace: 'decided.length > 0 ? [decided[0]]' }],
    focus: { faults: ['stray', 'router-restart'] },
  },
  {
    name: 'newer-record-overlooked',
    breaks: 'an old primary is used, although a standby knows a newer one',
    edits: [
      { file: 'src/core/failover/claim.ts', find: '&& provesOutdated(each, claim)', replace: '&& false' },
      { file: FILE, find: 'claim.decided >= witness.position.decided', replace: 'true' },
    ],
    focus: { faults: ['failover', 'router-restart'], world: { model: undefined } },
  },
  {
    name: 'not-renumbered',
    breaks: 'of two timelines with the same number, the later one counts as the earlier one',
    edits: [{ file: 'src/core/failover/claims.ts', find: 'claim.keepsTimelineId ||', replace: 'true ||' }],
    focus: { faults: ['failover'], world: { model: undefined } },
  },
  {
    name: 'idle-picture-trusted',
    breaks: 'after an idle time, a process routes its first request by its old picture of the cluster',
    edits: [
      {
        file: WATCH,
        find: 'this.#looking ??= this.#look()\n    return this.#looking',
        replace: 'this.#looking ??= this.#look()\n    return undefined',
      },
    ],
    focus: { faults: ['split'] },
  },
]
