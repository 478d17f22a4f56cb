import { AUTHORITY_MUTANTS } from './authority.js'
import { CALLER_MUTANTS } from './callers.js'
import { COMMIT_WAIT_MUTANTS } from './commit-wait.js'
import { ENGINE_MUTANTS } from './engine.js'
import { LATEST_MUTANTS } from './latest.js'
import type { Mutant } from './mutant.js'
import { NUMBERED_MUTANTS } from './numbered.js'
import { POSITION_MUTANTS } from './positions.js'
import { REGION_MUTANTS } from './regions.js'
import { SESSION_MUTANTS } from './sessions.js'
import { SHARED_WRITE_MUTANTS } from './shared-writes.js'
import { STORE_MARK_MUTANTS } from './store-mark.js'
import { SUCCESSION_MUTANTS } from './succession.js'
import { TRANSACTION_MUTANTS } from './transactions.js'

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
