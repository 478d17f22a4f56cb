import type { SourceMutant } from './mutant.js'
import { PLANNER_MUTANTS } from './planner.js'
import { PROXY_MUTANTS } from './proxy.js'

export const MUTANTS: readonly SourceMutant[] = [...PLANNER_MUTANTS, ...PROXY_MUTANTS]
