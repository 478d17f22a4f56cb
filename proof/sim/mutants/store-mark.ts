/** Mutants of the four rules in `modes/sessions/store/store-mark.ts`. */
import type { Focus } from '../focus.ts'
import type { Mutant } from './mutant.ts'

const WRITER = 'src/modes/sessions/store/mark-writer.ts'
const READER = 'src/modes/sessions/store/mark-reader.ts'
const focus: Focus = { store: true, faults: ['store-cut'] }

export const STORE_MARK_MUTANTS: readonly Mutant[] = [
  {
    name: 'unstored-write-sets-no-mark',
    breaks: 'a write that the token store lacks is acknowledged without a mark',
    edits: [{ file: 'src/modes/sessions/store/stored-positions.ts', find: 'await this.#writer?.cover()\n', replace: '\n' }],
    focus,
  },
  {
    name: 'mark-is-not-awaited',
    breaks: 'a write is acknowledged before every reader knows of its mark',
    edits: [{ file: WRITER, find: 'clock.now() + HOLD_MS', replace: 'clock.now()' }],
    focus,
  },
  {
    name: 'mark-is-read-once',
    breaks: 'a reader relies on an old answer about the mark',
    edits: [{ file: READER, find: 'isWithin(maxAgeMs, this.#last.sent, now)', replace: 'this.#last.floor !== undefined' }],
    focus,
  },
  {
    name: 'no-floor-after-mark',
    breaks: 'when a mark is over, the stored position alone is trusted',
    edits: [{ file: READER, find: 'this.#knownFloor(mark) ?? this.#takeFloor(mark)', replace: 'Position.zero' }],
    focus,
  },
  {
    name: 'missing-mark-is-over',
    breaks: 'the store is trusted although a crash has removed the mark',
    edits: [{ file: READER, find: 'await this.#replaceMissingRow()', replace: 'UNAVAILABLE' }],
    focus,
  },
]
