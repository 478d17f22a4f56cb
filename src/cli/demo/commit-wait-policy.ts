/** The demo's policy "commit wait": writes wait for the replicas, so that readers need no token. */
import type { ToolConfig, ToolDatabase } from '../../verify/engines/tool-engine.js'
import type { Policy } from './policies.js'
import type { PolicyName } from './scoreboard.js'
import { throughTidemark } from './tidemark-policy.js'

export const COMMIT_WAIT_CONFIG = {
  name: 'commit-wait',
  guarantee: 'commit-wait',
  // The policies take turns. After an idle time, writes would first wait for every replica again.
  idleAfterMs: 60_000,
  // Lagging replicas are the point of the demo, and the database of the sessions reports all other problems.
  logger: { warn: () => {} },
} as const satisfies Partial<ToolConfig>

export function commitWaitPolicy(db: ToolDatabase): Policy<PolicyName> {
  return { name: 'commit wait', listener: throughTidemark(db) }
}

/** Whether a warning says that commit wait can miss the writes of sessions. The demo compares each policy only with itself. */
export function isAboutMixedModes(warning: string): boolean {
  return warning.includes('writes without commit wait')
}
