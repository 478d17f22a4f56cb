import { BY_TABLE_MUTANTS } from './by-table.js'
import { DEPENDENCY_MUTANTS } from './dependencies.js'
import { DIFFERENCE_MUTANTS } from './differences.js'
import { IDLE_CONNECTION_MUTANTS } from './idle-connections.js'
import { IN_SYNC_MUTANTS } from './in-sync.js'
import { INTERRUPTION_MUTANTS } from './interruptions.js'
import { KEPT_FOR_READS_MUTANTS } from './kept-for-reads.js'
import { KEY_CLIENT_MUTANTS } from './key-clients.js'
import { LEFT_STATE_MUTANTS } from './left-state.js'
import type { SourceMutant } from './mutant.js'
import { NEXT_PAGE_MUTANTS } from './next-page.js'
import { ORM_HOOK_MUTANTS } from './orm-hooks.js'
import { PLANNER_MUTANTS } from './planner.js'
import { POLL_MUTANTS } from './polls.js'
import { PRESSURE_MUTANTS } from './pressure.js'
import { PRIMARY_MUTANTS } from './primary.js'
import { PROXY_MUTANTS } from './proxy.js'
import { READERS_MUTANTS } from './readers.js'
import { REQUEST_MUTANTS } from './requests.js'
import { SAME_ANSWER_MUTANTS } from './same-answer.js'
import { SESSION_CACHE_MUTANTS } from './session-cache.js'
import { SET_UP_MUTANTS } from './set-ups.js'
import { SWITCHOVER_MUTANTS } from './switchover.js'
import { TOKEN_KIND_MUTANTS } from './token-kinds.js'
import { TWO_POOLS_MUTANTS } from './two-pools.js'
import { UNHEALTHY_REPLICA_MUTANTS } from './unhealthy-replicas.js'
import { WITH_OPTIONS_MUTANTS } from './with-options.js'

export const MUTANTS: readonly SourceMutant[] = [
  ...BY_TABLE_MUTANTS,
  ...DIFFERENCE_MUTANTS,
  ...DEPENDENCY_MUTANTS,
  ...IDLE_CONNECTION_MUTANTS,
  ...IN_SYNC_MUTANTS,
  ...INTERRUPTION_MUTANTS,
  ...KEPT_FOR_READS_MUTANTS,
  ...KEY_CLIENT_MUTANTS,
  ...LEFT_STATE_MUTANTS,
  ...NEXT_PAGE_MUTANTS,
  ...ORM_HOOK_MUTANTS,
  ...PLANNER_MUTANTS,
  ...POLL_MUTANTS,
  ...PRESSURE_MUTANTS,
  ...PRIMARY_MUTANTS,
  ...PROXY_MUTANTS,
  ...READERS_MUTANTS,
  ...REQUEST_MUTANTS,
  ...UNHEALTHY_REPLICA_MUTANTS,
  ...SAME_ANSWER_MUTANTS,
  ...SESSION_CACHE_MUTANTS,
  ...SET_UP_MUTANTS,
  ...SWITCHOVER_MUTANTS,
  ...TOKEN_KIND_MUTANTS,
  ...TWO_POOLS_MUTANTS,
  ...WITH_OPTIONS_MUTANTS,
]
