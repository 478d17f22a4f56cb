import type { EngineNode, Lease, NodeSpec } from '../../core/engine/engine.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { ENGINE_CONTRACT, missingFor, runCase } from './engine-contract.ts'
import type { ContractCluster, EngineUnderTest } from './engine-under-test.ts'

/** The functions of a test framework. Pass `node:test` itself, or `{ describe, test, after: afterAll }` of Vitest. */
export interface TestFramework {
  describe(name: string, body: () => void): unknown
  readonly test: {
    (name: string, body: () => Promise<void>): unknown
    skip(name: string, body: () => Promise<void>): unknown
  }
  /** Runs `body` after all tests of the enclosing `describe`. */
  after(body: () => Promise<void>): unknown
}

/**
 * Declares the tests that every engine has to pass, in your test framework. An engine connects Tidemark to one kind
 * of database. Most tests share one cluster. A test that makes its cluster unusable gets a cluster of its own.
 *
 * If the engine lacks a capability, the tests that need it are skipped, with the reason in their name. Throws
 * `ConfigurationError` if a missing capability has no reason.
 *
 * If the engine hangs, each test still ends, after several waits of `patienceMs` in the worst case.
 */
export function testEngine<L extends Lease, S extends NodeSpec, N extends EngineNode<L> & { readonly spec: S }>(
  engine: EngineUnderTest<L, S, N>,
  { describe, test, after }: TestFramework,
): void {
  for (const [name, capability] of Object.entries(engine.capabilities)) {
    if (capability === true || (typeof capability === 'string' && capability.trim() !== '')) continue
    throw new ConfigurationError(
      `the capability "${name}" must be true, or a text that says why it is missing, not ${capability}`,
    )
  }

  describe(`the engine contract: ${engine.name}`, () => {
    let shared: Promise<ContractCluster<L, S, N>> | undefined
    after(async () => {
      await (await shared)?.close()
    })
    for (const each of ENGINE_CONTRACT) {
      const missing = missingFor(each, engine.capabilities)
      const body = async () => {
        if (!each.spoils) {
          shared ??= engine.start()
          await runCase(each, (await shared) as unknown as ContractCluster)
          return
        }
        const own = await engine.start()
        try {
          await runCase(each, own as unknown as ContractCluster)
        } finally {
          await own.close()
        }
      }
      if (missing === undefined) {
        test(each.name, body)
        continue
      }
      console.warn(`the engine contract: ${engine.name}: SKIPPED: ${each.name} (${missing})`)
      test.skip(`${each.name} (SKIPPED: ${missing})`, body)
    }
  })
}
