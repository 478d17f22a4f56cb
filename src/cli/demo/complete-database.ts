import type { ShownDatabase } from '../../dashboard/dashboard.js'
import type { Canary, CanaryOptions } from '../../engines/sql/tables/canary.js'
import type { ToolDatabase } from '../../verify/engines/tool-engine.js'

/** Every engine opens a complete database. `ToolDatabase` only names the members that `tidemark verify` uses. */
export type CompleteDatabase = ShownDatabase &
  ToolDatabase & {
    readonly timeline: string | undefined
    canary(options: CanaryOptions): Canary
  }
