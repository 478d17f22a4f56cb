/** Mutants of `db.shareWrites()` and `session.includeWritesTo()`. */
import type { Mutant } from './mutant.ts'

const STORE = 'src/modes/sessions/store/shared-writes.ts'
const FLOOR = 'src/modes/sessions/floors/object-floor.ts'
const PENDING = 'src/modes/sessions/fences/pending-shares.ts'

function mutant(name: string, breaks: string, file: string, find: string, replace: string): Mutant {
  return { name, breaks, edits: [{ file, find, replace }], focus: { sharedWrites: true } }
}

export const SHARED_WRITE_MUTANTS: readonly Mutant[] = [
  mutant(
    'share-is-not-awaited',
    'shareWrites() resolves before the store has the position',
    STORE,
    'await Promise.all(keys.map(key => stored.raise(',
    'void Promise.all(keys.map(key => stored.raise(',
  ),
  mutant(
    'commit-shares-nothing',
    'a call inside a transaction has no effect at its commit',
    'src/modes/commits/tracked-step.ts',
    'mayHavePublished(statement, effect, answer)',
    'false',
  ),
  mutant(
    'commit-does-not-await-share',
    'a commit resolves before its writes are shared',
    'src/modes/commits/tracked-step.ts',
    'await sharing',
    ';',
  ),
  mutant(
    'share-without-session-ignores-transactions',
    'a call without a session shares only at once',
    PENDING,
    '!meansCommit && transaction.begunIn === undefined',
    'false',
  ),
  mutant(
    'share-waits-for-other-transaction',
    'a committed write is shared only if an open transaction of its session commits',
    PENDING,
    'session?.root.mayHaveCommitted === false',
    'true',
  ),
  mutant(
    'unknown-object-needs-nothing',
    'an object that the store has forgotten may be read from any replica',
    STORE,
    'void this.#renew(key, found ?? Position.zero)',
    'return Position.zero',
  ),
  mutant(
    'objects-ignore-the-mark',
    "an object's position is trusted while the store lacks writes",
    STORE,
    'this.#context.stored.floor()',
    'Position.zero',
  ),
  mutant(
    'second-object-replaces-first',
    'a session sees only the object that it has included last',
    FLOOR,
    '[...this.#keys, ...other.#keys]',
    'other.#keys',
  ),
  mutant(
    'object-floor-outlives-failover',
    "a reader keeps an object's position after a failover, and is told of its loss",
    FLOOR,
    'this.#shared?.isPresent(known)',
    'true',
  ),
]
