import type { ToolEngine, VerifiedNode } from '../engines/tool-engine.ts'

/** The cluster to verify, and what the run may do to it. */
export interface Target {
  readonly engine: ToolEngine
  /** All nodes, in any order. */
  readonly nodes: readonly VerifiedNode[]
  /** The URL of a load balancer in front of all replicas. `undefined`: there is none. */
  readonly balancedUrl: string | undefined
  /** Makes the replicas lag. `undefined`: the run must not do that. */
  readonly lag: LagControl | undefined
  /** Kills the primary and promotes a replica. `undefined`: the run must not do that. */
  readonly failOver: (() => Promise<void>) | undefined
  /** What the run has changed on the user's servers so far, as text for people. `close` undoes these changes. */
  readonly changed: readonly string[]
  /** Undoes all changes and stops everything that was started. Throws if a change remains, and names it. */
  close(): Promise<void>
}

/** Makes replicas lag. Each method resolves when the change is in effect. */
export interface LagControl {
  /** The replica applies each commit `ms` milliseconds after the primary made it. */
  delay(node: string, ms: number): Promise<void>
  /** The replica applies nothing until `resume`. */
  pause(node: string): Promise<void>
  resume(node: string): Promise<void>
}
