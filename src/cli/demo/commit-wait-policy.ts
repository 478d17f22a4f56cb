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
  // Lagging replicas are the point of the demo, so its warnings appear only on its dashboard.
  logger: { warn: () => {} },
} as const satisfies Partial<ToolConfig>

export function commitWaitPolicy(db: ToolDatabase): Policy<PolicyName> {
  // With the default name, it would get and reject the tokens of the sessions' cluster.
  return { name: 'commit wait', listener: throughTidemark(db, 'commit-wait') }
}
