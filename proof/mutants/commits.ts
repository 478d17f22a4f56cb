/** The rule that lets a transaction begin without a tracker. */
import { mutantsOf, type SourceMutant } from './mutant.ts'

export const COMMIT_MUTANTS: readonly SourceMutant[] = mutantsOf('src/core/transaction/transaction.ts', [
  [
    'untracked-write-forgotten',
    'if (consequences.recordsPosition) record.addWrite',
    'if (consequences.recordsPosition && step.session) record.addWrite',
    ['test/core/late-session.test.ts', 'a session that sends only the COMMIT reads the earlier writes'],
  ],
])
