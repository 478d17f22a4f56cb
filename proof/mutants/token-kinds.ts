/** Floors, stored positions and merged writes, where a token leaves its request or returns to it. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const nextPage = (name: string) => ['test/http/next-page.test.ts', name] as const
const merged = (name: string) => ['test/http/merged-writes.test.ts', name] as const
const afterLogout = (name: string) => nextPage(`after a logout that wrote, ${name}`)
const twoTeams = (guarantee: string, name: string) =>
  nextPage(`a person who visits two teams with ${guarantee} as a browser ${name}`)
const QUIET = 'reads the quiet team from a replica, after opening quiet first'

export const TOKEN_KIND_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/modes/sessions/session/client-tokens.ts', [
    [
      'job-takes-floor-for-write',
      '!floors.leavesSilentPrimary',
      'true',
      afterLogout("a job's token shows the row, and leaves a silent primary"),
    ],
    [
      'job-renews-applied-floor',
      'this.#context.isAppliedByAll?.(floor, timed.before)',
      'false',
      afterLogout("a job's token needs no primary once the replicas have the floor"),
    ],
    ['teammate-sets-floor', '!this.#hasOtherUsers ||', 'true ||', twoTeams('read-your-writes', QUIET)],
    [
      'one-user-drops-lookup',
      '!this.#hasOtherUsers ||',
      '',
      nextPage("a client of one user keeps another device's write in its token, for routes that name no user"),
    ],
  ]),
  ...mutantsOf('src/modes/sessions/floors/other-user-floor.ts', [
    ['reads-set-floor', '{ ...history, reads: Position.zero }', 'history', twoTeams('monotonic-reads', QUIET)],
  ]),
  ...mutantsOf('src/modes/sessions/session/session-store.ts', [
    [
      'lookup-hides-own-write',
      'this.#written.isZero && this.#merged === undefined',
      'true',
      twoTeams('read-your-writes', 'still sees her own write as the other team'),
    ],
  ]),
  ...mutantsOf('src/modes/sessions/session/session.ts', [
    [
      'merge-stores-nothing',
      '!this.clientTokens.isOwn(token, merged)',
      'false',
      merged("another device sees a job's write that was merged by its token"),
    ],
    [
      'merge-stores-own-token',
      '!this.clientTokens.isOwn(token, merged)',
      'true',
      merged("nothing is stored for the client's own token"),
    ],
  ]),
  ...mutantsOf('src/modes/sessions/session/store-merged.ts', [
    [
      'old-token-begins-entry',
      'needsPrimary ? await latestPosition()',
      'needsPrimary ? writes',
      merged('an old token hides no later write from a store that has forgotten the user'),
    ],
  ]),
  ...mutantsOf('src/core/transaction/transaction-starter.ts', [
    ['transaction-waits-for-floor', 'isForFloor ?', 'false ?', afterLogout('a read-only transaction leaves a silent primary')],
  ]),
]
