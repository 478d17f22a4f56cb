/** The demo's policies that need no token: Tidemark's default, and commit wait. */
import type { ToolConfig, ToolDatabase } from '../../verify/engines/tool-engine.ts'
import { type Policy, pathOf } from './policies/policies.ts'
import type { PolicyName } from './policies/scoreboard.ts'
import { throughTidemark } from './tidemark-policy.ts'

/** Lagging replicas are the point of the demo, so the warnings about them appear only on the dashboards. */
const logger = { warn: () => {} }

/** Names no guarantee, so it gets the default. */
export const LATEST_CONFIG = { name: 'latest', logger } as const satisfies Partial<ToolConfig>

export const COMMIT_WAIT_CONFIG = { name: 'commit-wait', guarantee: 'commit-wait', logger } as const satisfies Partial<ToolConfig>

export function tokenlessPolicy(name: PolicyName, db: ToolDatabase): Policy<PolicyName> {
  // With the default cookie name, it would get and reject the tokens of the policy with sessions.
  return { name, listener: throughTidemark(db, pathOf(name)) }
}
