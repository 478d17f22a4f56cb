/** Mutants of the code for several regions that take writes. */
import type { Mutant } from './mutant.ts'

const GATE = 'src/modes/sessions/session-gate.ts'
const TABLE = 'proof/simulated/region-table.ts'
const ARRIVING = 'const arriving = regions.before(session, !mayWrite)'
const focus = { regions: true }

export const REGION_MUTANTS: readonly Mutant[] = [
  {
    name: 'first-row-not-needed',
    breaks: 'a region counts positions of a history whose first row it has never got',
    edits: [{ file: TABLE, find: 'rows.filter(({ offset }) => offset === FIRST)', replace: 'rows' }],
    focus,
  },
  {
    name: 'first-row-comes-late',
    breaks: 'after a failover, the first row of the new history is written after its first writes',
    edits: [
      {
        file: 'src/modes/regions/own-log.ts',
        find: 'let begun = this.#begun.get(timeline)',
        replace:
          'this.#open.add(timeline)\n    this.#clock.setTimer(() => void this.#begin(timeline), 100, { keepAlive: true })\n    return undefined\n    let begun',
      },
    ],
    focus,
  },
  {
    name: 'replica-behind-the-arrival',
    breaks: 'a replica serves what has arrived on the primary, although the replica does not have it yet',
    edits: [
      {
        file: 'src/modes/sessions/state/causal-history.ts',
        find: 'joinHistories(own, { ...EMPTY_HISTORY, writes: here })',
        replace: 'own',
      },
    ],
    focus,
  },
  {
    name: 'arrivals-kept-over-a-failover',
    breaks: 'what has arrived in a region counts as arrived after a failover there',
    edits: [
      { file: 'src/modes/regions/arrivals.ts', find: "here.offsetIn(present ?? '') !== undefined && ", replace: '' },
      { file: 'src/modes/sessions/state/causal-history.ts', find: 'here.offsetIn(timeline) !== undefined', replace: 'true' },
    ],
    focus,
  },
  {
    name: 'write-abroad-not-fenced',
    breaks: "a write does not wait for its user's writes in other regions",
    edits: [
      {
        file: GATE,
        find: ARRIVING,
        replace: 'const arriving = mayWrite ? undefined : regions.before(session, true)',
      },
    ],
    focus,
  },
  {
    name: 'write-on-older-rows-not-told',
    breaks: "a write that did not wait long enough for its user's other writes tells nobody",
    edits: [
      {
        file: 'src/modes/sessions/fences/fences.ts',
        find: 'session.causal.beforeWrite(hasAll)',
        replace: '',
      },
    ],
    focus,
  },
  {
    name: 'new-device-asks-only-here',
    breaks: 'a user on a new device counts as one who has written in no other region',
    edits: [
      {
        file: 'src/modes/sessions/session/client-tokens.ts',
        find: 'const isUnsure = uncertain || isOnNewDevice',
        replace: 'const isUnsure = false',
      },
    ],
    focus,
  },
  {
    name: 'seen-abroad-not-needed',
    breaks: 'with monotonic reads, a session need not see what other regions have shown it of third ones',
    edits: [
      {
        file: 'src/modes/regions/regions.ts',
        find: "(session.guarantee === 'monotonic-reads' && hasReadRemote(session, cluster.system))",
        replace: 'false',
      },
    ],
    focus,
  },
]
