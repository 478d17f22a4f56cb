/** Mutants of the rules for servers that number their commits. */
import type { Mutant } from './mutant.ts'

const REPLICA_GTIDS = 'src/core/gtid/replica-gtids.ts'
const TERM = 'src/core/gtid/term.ts'

export const NUMBERED_MUTANTS: readonly Mutant[] = [
  {
    name: 'highest-number-is-applied',
    breaks: 'the highest number that a replica has applied counts for all smaller ones, despite a gap',
    edits: [{ file: 'proof/simulated/numbered-server.ts', find: 'this.#shown.unbroken', replace: 'this.#shown.highest' }],
    focus: { numbered: 'gaps' },
  },
  {
    name: 'diverged-replica-believed',
    breaks: 'a replica serves although it has commits that a later snapshot of the primary lacks',
    edits: [{ file: REPLICA_GTIDS, find: 'term.lacks(executed, uuid) &&', replace: 'false &&' }],
    focus: { numbered: true, faults: ['failover'] },
  },
  {
    name: 'reused-number-believed',
    breaks: 'a lost write counts as preserved when the primary has given its number to another commit',
    edits: [
      { file: TERM, find: 'this.isOwn(uuid) ? this.first : this.last', replace: 'this.last' },
      {
        file: 'src/core/gtid/former-incarnations.ts',
        find: 'least(term.keptOf(uuid), limits.get(uuid))',
        replace: 'term.keptOf(uuid)',
      },
    ],
    focus: { numbered: true, faults: ['lose-tail'] },
  },
  {
    name: 'replica-believed-after-reuse',
    breaks: 'a replica with lost commits is believed again when the primary has used their numbers a second time',
    edits: [{ file: REPLICA_GTIDS, find: '!isReused && !term.lacks(of, uuid)', replace: '!term.lacks(of, uuid)' }],
    focus: { numbered: true, faults: ['lose-tail'] },
  },
  {
    name: 'second-timeline-ignored',
    breaks: 'a replica opens a fence with several timelines when it has reached the first one',
    edits: [{ file: 'src/core/routing/fence.ts', find: 'fence.others === undefined ||', replace: 'true ||' }],
    focus: { numbered: true },
  },
]
