import type { ShownDatabase } from '../../../dashboard/dashboard.ts'
import type { Canary, CanaryOptions } from '../../../engines/sql/tables/canary.ts'
import type { ToolDatabase } from '../../../verify/engines/tool-engine.ts'

/** Every engine opens a complete database. `ToolDatabase` only names the members that `tidemark verify` uses. */
export type CompleteDatabase = ShownDatabase &
  ToolDatabase & {
    readonly timeline: string | undefined
    canary(options: CanaryOptions): Canary
  }
