/** All tests that every engine has to pass. */
import { captures } from './captures.ts'
import { connections } from './connections.ts'
import type { ContractCase } from './contract-case.ts'
import type { Capabilities, ContractCluster } from './engine-under-test.ts'
import { fences } from './fences.ts'
import { positions } from './positions.ts'
import { restarts } from './restarts.ts'
import { Stage } from './stage.ts'

export const ENGINE_CONTRACT: readonly ContractCase[] = Object.freeze([
  ...positions,
  ...captures,
  ...fences,
  ...connections,
  ...restarts,
])

/**
 * Describes the capabilities that the test needs and the engine lacks, with the reasons from the engine's author.
 * `undefined`: the engine lacks none, so the test can run.
 */
export function missingFor({ needs = [] }: ContractCase, capabilities: Capabilities): string | undefined {
  const missing = needs.flatMap(need => (capabilities[need] === true ? [] : [`no ${need}: ${capabilities[need]}`]))
  return missing.length === 0 ? undefined : missing.join('; ')
}

/** Runs one test, and then undoes its changes. Rejects with an `AssertionError` if the engine fails the test. */
export async function runCase(each: ContractCase, cluster: ContractCluster): Promise<void> {
  const stage = new Stage(cluster)
  try {
    await each.run(stage)
  } finally {
    await stage.end()
  }
}
