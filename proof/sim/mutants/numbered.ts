/** Mutants of the rules for servers that number their commits. */
import type { Mutant } from './mutant.js'

const FOLLOWER = 'src/core/gtid/replica-gtids.js'
const REIGN = 'src/core/gtid/term.js'

export const NUMBERED_MUTANTS: readonly Mutant[] = [
  {
    name: 'highest-number-is-applied',
    breaks: 'the highest number that a replica has applied counts for all smaller ones, despite a gap',
    edits: [{ file: 'src/engines/simulated/numbered-server.js', find: 'this.#shown.unbroken', replace: 'this.#shown.highest' }],
    focus: { numbered: 'gaps' },
  },
  {
    name: 'diverged-replica-believed',
    breaks: 'a replica serves although it has commits that a later look at the primary lacks',
    edits: [{ file: FOLLOWER, find: 'reign.lacks(executed, origin) &&', replace: 'false &&' }],
    focus: { numbered: true, faults: ['failover'] },
  },
  {
    name: 'reused-number-believed',
    breaks: 'a lost write counts as preserved when the primary has given its number to another commit',
    edits: [
      { file: REIGN, find: 'this.isOwn(origin) ? this.first : this.last', replace: 'this.last' },
      {
        file: 'src/core/gtid/former-incarnations.js',
        find: 'least(reign.keptOf(origin), limits.get(origin))',
        replace: 'reign.keptOf(origin)',
      },
    ],
    focus: { numbered: true, faults: ['lose-tail'] },
  },
  {
    name: 'replica-believed-after-reuse',
    breaks: 'a replica with lost commits is believed again when the primary has used their numbers a second time',
    edits: [{ file: FOLLOWER, find: '!isReused && !reign.lacks(of, origin)', replace: '!reign.lacks(of, origin)' }],
    focus: { numbered: true, faults: ['lose-tail'] },
  },
  {
    name: 'second-lineage-ignored',
    breaks: 'a replica opens a fence with several lineages when it has reached the first one',
    edits: [{ file: 'src/core/routing/fence.js', find: 'fence.others === undefined ||', replace: 'true ||' }],
    focus: { numbered: true },
  },
]
