import { BY_TABLE_MUTANTS } from './by-table.ts'
import { COMMIT_MUTANTS } from './commits.ts'
import { DEPENDENCY_MUTANTS } from './dependencies.ts'
import { DIFFERENCE_MUTANTS } from './differences.ts'
import { IDLE_CONNECTION_MUTANTS } from './idle-connections.ts'
import { IN_SYNC_MUTANTS } from './in-sync.ts'
import { INTERRUPTION_MUTANTS } from './interruptions.ts'
import { KEPT_FOR_READS_MUTANTS } from './kept-for-reads.ts'
import { KEY_CLIENT_MUTANTS } from './key-clients.ts'
import { LEFT_STATE_MUTANTS } from './left-state.ts'
import type { SourceMutant } from './mutant.ts'
import { NEXT_PAGE_MUTANTS } from './next-page.ts'
import { ORM_HOOK_MUTANTS } from './orm-hooks.ts'
import { PIPELINE_MUTANTS } from './pipelines.ts'
import { PLANNER_MUTANTS } from './planner.ts'
import { POLL_MUTANTS } from './polls.ts'
import { PRESSURE_MUTANTS } from './pressure.ts'
import { PRIMARY_MUTANTS } from './primary.ts'
import { PROXY_MUTANTS } from './proxy.ts'
import { READERS_MUTANTS } from './readers.ts'
import { REQUEST_MUTANTS } from './requests.ts'
import { SAME_ANSWER_MUTANTS } from './same-answer.ts'
import { SESSION_CACHE_MUTANTS } from './session-cache.ts'
import { SET_UP_MUTANTS } from './set-ups.ts'
import { SWITCHOVER_MUTANTS } from './switchover.ts'
import { TOKEN_KIND_MUTANTS } from './token-kinds.ts'
import { TWO_POOLS_MUTANTS } from './two-pools.ts'
import { UNHEALTHY_REPLICA_MUTANTS } from './unhealthy-replicas.ts'
import { WITH_OPTIONS_MUTANTS } from './with-options.ts'

export const MUTANTS: readonly SourceMutant[] = [
  ...BY_TABLE_MUTANTS,
  ...COMMIT_MUTANTS,
  ...DIFFERENCE_MUTANTS,
  ...DEPENDENCY_MUTANTS,
  ...IDLE_CONNECTION_MUTANTS,
  ...IN_SYNC_MUTANTS,
  ...INTERRUPTION_MUTANTS,
  ...PIPELINE_MUTANTS,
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
