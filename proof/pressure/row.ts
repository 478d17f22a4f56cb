/** What the rows of the comparison differ in. `table.ts` combines them. */

import { slotLimits } from '../../src/core/routing/primary.ts'
import { DEFAULTS } from '../../src/engines/sql/config/config.ts'
import { fastest, memoryTokenStore } from '../../src/index.ts'
import { LONG_TIMEOUT_MS, type Stack, type Target } from './stack.ts'

export interface Row {
  readonly stack: Stack
  /** Of each pool. */
  readonly size: number
  readonly setting: Setting
  readonly condition: Condition
}

export interface Condition {
  readonly name: string
  readonly isReplicaPaused?: boolean
  /** The primary is silent during the first part of the workload. */
  readonly isPrimarySilent?: boolean
}

/** Something that the guide for two pools recommends. The plain pools have no counterpart, except for the reports' pool. */
export interface Setting {
  readonly name: string
  options?(target: Target): object
  /** How long a read that has left the replica's queue may wait for the primary, if that is limited. */
  readonly turnMs?: number
  /** Reports have a pool of their own, which is a second database for Tidemark. */
  readonly hasReportsPool?: boolean
  /** Default: it is mounted, and knows no users. */
  readonly middleware?: 'with users' | 'off'
}

export const CONDITIONS = {
  noLag: { name: 'no lag' },
  paused: { name: 'a paused replica', isReplicaPaused: true },
  silent: { name: 'a silent primary', isPrimarySilent: true },
  both: { name: 'a paused replica and a silent primary', isReplicaPaused: true, isPrimarySilent: true },
} satisfies Record<string, Condition>

export const SETTINGS = {
  defaults: { name: 'the defaults' },
  protected: {
    name: 'maxInFlight: 2',
    options: () => ({ ladder: [fastest({ maxInFlight: 2 })] }),
    turnMs: slotLimits({}).turnMs,
  },
  reports: { name: 'a database for reports', hasReportsPool: true },
  store: { name: 'a token store', options: () => ({ store: memoryTokenStore() }), middleware: 'with users' },
  balanced: { name: 'a balanced address', options: ({ replica }) => ({ replicas: [{ url: replica, balanced: true }] }) },
  off: { name: 'no middleware', middleware: 'off' },
  timeouts: {
    name: 'long timeouts',
    options: ({ engine }) => ({
      connectTimeoutMs: LONG_TIMEOUT_MS,
      pool: engine === 'postgres' ? { query_timeout: LONG_TIMEOUT_MS } : {},
    }),
  },
} satisfies Record<string, Setting>

export function nameOf({ stack, size, setting, condition }: Row): string {
  return `${stack.name}, size ${size}, ${setting.name}, ${condition.name}`
}

/** How long the job's queue must last to outlast each of Tidemark's own limits that could end it. */
export function queueMsOf({ setting, condition }: Row): number {
  const turnMs = condition.isPrimarySilent ? 0 : (setting.turnMs ?? 0)
  return DEFAULTS.connectTimeoutMs + turnMs + 2_000
}
