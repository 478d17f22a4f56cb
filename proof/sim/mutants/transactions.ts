/** Mutants of the order of events in a transaction. */
import type { Mutant } from './mutant.ts'

const TRANSACTION = 'src/modes/commits/tracked-step.ts'
const STARTER = 'src/core/transaction/transaction-starter.ts'

export const TRANSACTION_MUTANTS: readonly Mutant[] = [
  {
    name: 'commit-not-entered',
    breaks: 'the sessions of a transaction do not get the position of its commit',
    edits: [{ file: TRANSACTION, find: 'record.scopes, isCaptured,', replace: 'record.scopes, isCaptured: false,' }],
  },
  {
    name: 'commit-not-held-back',
    breaks: 'a transaction is acknowledged before its write policy is met',
    edits: [
      {
        file: TRANSACTION,
        find: 'commit.acknowledge(position, getsPolicy, signal)',
        replace: 'commit.acknowledge(position, false, signal)',
      },
    ],
    focus: { world: { quorums: true } },
  },
  {
    name: 'transaction-read-not-bounded',
    breaks: 'a session with monotonic reads forgets what a transaction has shown',
    edits: [{ file: TRANSACTION, find: 'session.causal.saw(position)', replace: ';' }],
    focus: { monotonic: true },
  },
  {
    name: 'balanced-transaction-unchecked',
    breaks: 'a read-only transaction with a fence runs behind a balanced address',
    edits: [{ file: STARTER, find: "node.balanced && (fence.kind === 'at' ||", replace: "false && (fence.kind === 'at' ||" }],
    focus: { balanced: true },
  },
]
