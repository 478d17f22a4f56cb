/** Mutants of the rule that one caller's reads never go backwards. */
import type { Edit, Mutant } from './mutant.ts'

function mutant(name: string, breaks: string, edit: Edit): Mutant {
  return { name: `caller-${name}`, breaks, edits: [edit], focus: { commitWait: true } }
}

export const CALLER_MUTANTS: readonly Mutant[] = [
  mutant('changes-freely', 'a caller prefers its replica, but may use any server that satisfies the fence', {
    file: 'src/modes/order/caller-read.ts',
    find: 'this.#callers.allows(this.#read, source)',
    replace: 'true',
  }),
  mutant('trusts-an-earlier-position', 'a position from before an answer counts as including that answer', {
    file: 'src/modes/order/callers.ts',
    find: 'this.#queries.upcoming',
    replace: '{ position: this.#queries.known }',
  }),
  {
    name: 'request-goes-back',
    breaks: 'with sessions, a request may use any server that satisfies the fence',
    edits: [
      { file: 'src/modes/order/request-order.ts', find: 'beginRead(bookmark, isBound)', replace: 'beginRead(bookmark, false)' },
    ],
    focus: { pages: true },
  },
]
