/** The rules of in-sync replicas. Chance is too slow for them, so each has a scripted schedule on simulated servers. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

const missed = (when: string) => ['test/core/in-sync.test.ts', `no write is missed ${when}`] as const
const UNNOTICED = missed("when the writer's entry has ended unnoticed")
const WITHOUT_TOKEN = 'test/core/commit-wait.test.ts'
const KNOWN_USER = 'a known user without a token, while others write steadily'

export const IN_SYNC_MUTANTS: readonly SourceMutant[] = [
  ...mutantsOf('src/modes/commit-wait/wait-list.ts', [
    ['skips-at-once', 'Math.min(each.until, now + OUTLAST_MS)', 'now', missed('while the reader has not seen the new entry')],
    ['trusts-its-own-list', 'readers.flatMap(each => each.readsFrom)', '[]', missed('from a new writer that lacks the replica')],
    ['trusts-its-own-bound', 'readers.map(each => each.boundMs)', '[]', missed('from a new writer with a smaller bound')],
  ]),
  ...mutantsOf('src/modes/commit-wait/in-sync.ts', [
    ['skips-without-a-proof', '? LEASE_MS : GRACE_MS', '? LEASE_MS : LEASE_MS', UNNOTICED],
    [
      'unproven-keeps-its-bound',
      'this.isProven(commit) ?',
      'true ?',
      missed("when the writer's entry has ended, and its connection hangs"),
    ],
    [
      'refused-writer-is-blind',
      'void this.#readWithoutPublishing(primary)',
      '',
      [
        'test/engines/in-sync.long.test.ts',
        'PostgreSQL a writer that gets no connection for its entry still waits for the replica of a reader',
      ],
    ],
    [
      'reads-by-its-own-bound',
      '...others.map(({ boundMs }) => boundMs)',
      '...[]',
      missed('from an old writer with a smaller bound'),
    ],
    [
      'young-entry-is-enough',
      'Math.max(0, youngMs - ageMs)',
      '0',
      missed("from a new writer, when the reader's entry has ended unnoticed"),
    ],
    [
      'no-entry-is-enough',
      'return boundMs * (1 + CLOCK_MARGIN)',
      'return 0',
      missed('from a writer with the servers ac, when no process can publish its entry'),
    ],
  ]),
  ...mutantsOf('src/modes/commit-wait/awaited-replicas.ts', [
    [
      'skips-an-unknown-replica',
      'nodes.some(node => this.#choice.keyOf(node) === key && holds(node))',
      'nodes.every(node => this.#choice.keyOf(node) !== key || holds(node))',
      ['test/core/in-sync.test.ts', 'a process that has never seen a replica pays the bound alone if it does not list it'],
    ],
  ]),
  ...mutantsOf('src/modes/commit-wait/read-lease.ts', [
    ['leases-never-end', 'isWithin(LEASE_MS, this.#renewed, now)', 'true', missed('by a reader that cannot look')],
    ['renews-a-lapsed-lease', 'this.at(now)', 'this.#admission', missed('when an entry has come and gone between two looks')],
    ['admits-without-grace', 'now.at + GRACE_MS * (1 + CLOCK_MARGIN)', 'now.at', UNNOTICED],
  ]),
  ...mutantsOf('src/modes/commit-wait/commit-wait.ts', [
    ['commit-wait-without-a-margin', ' * (1 + CLOCK_MARGIN)', '', missed('from a writer with a faster clock')],
  ]),
  ...mutantsOf('src/modes/commit-wait/recent-fences.ts', [
    [
      'old-positions-count',
      'if (admission !== this.#admission) this.#samples = []',
      '',
      missed('when the replica is admitted again'),
    ],
  ]),
  ...mutantsOf('src/modes/commit-wait/commit-wait-fences.ts', [
    [
      'settles-every-known-user',
      'session.causal.isInDoubt ||',
      'true ||',
      [WITHOUT_TOKEN, `${KNOWN_USER} reads from a replica, with a secret`],
    ],
    [
      'settles-no-in-doubt-commit',
      'session.causal.isInDoubt ||',
      '',
      [
        WITHOUT_TOKEN,
        `${KNOWN_USER} queries the primary after an in-doubt commit, also in a fork, after a merge and by its token`,
      ],
    ],
  ]),
]
