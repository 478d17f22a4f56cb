import { AUTHORITY_MUTANTS } from './authority.ts'
import { CALLER_MUTANTS } from './callers.ts'
import { COMMIT_WAIT_MUTANTS } from './commit-wait.ts'
import { ENGINE_MUTANTS } from './engine.ts'
import { LATEST_MUTANTS } from './latest.ts'
import type { Mutant } from './mutant.ts'
import { NUMBERED_MUTANTS } from './numbered.ts'
import { POSITION_MUTANTS } from './positions.ts'
import { REGION_MUTANTS } from './regions.ts'
import { SESSION_MUTANTS } from './sessions.ts'
import { SHARED_WRITE_MUTANTS } from './shared-writes.ts'
import { STORE_MARK_MUTANTS } from './store-mark.ts'
import { SUCCESSION_MUTANTS } from './succession.ts'
import { TRANSACTION_MUTANTS } from './transactions.ts'

export const MUTANTS: readonly Mutant[] = [
  ...POSITION_MUTANTS,
  ...SUCCESSION_MUTANTS,
  ...AUTHORITY_MUTANTS,
  ...SESSION_MUTANTS,
  ...STORE_MARK_MUTANTS,
  ...SHARED_WRITE_MUTANTS,
  ...REGION_MUTANTS,
  ...ENGINE_MUTANTS,
  ...LATEST_MUTANTS,
  ...COMMIT_WAIT_MUTANTS,
  ...CALLER_MUTANTS,
  ...TRANSACTION_MUTANTS,
  ...NUMBERED_MUTANTS,
]
