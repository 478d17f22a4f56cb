import type { Capabilities } from './engine-under-test.ts'
import type { Stage } from './stage.ts'

/** One test of the contract. */
export interface ContractCase {
  readonly name: string
  /** Capabilities of the cluster that this case needs. */
  readonly needs?: readonly (keyof Capabilities)[]
  /** Whether the cluster is unusable for other cases afterwards. */
  readonly spoils?: boolean
  /** Runs the test. Rejects with an `AssertionError` if the engine fails it. */
  run(stage: Stage): Promise<void>
}
