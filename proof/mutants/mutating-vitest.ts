/** One Vitest for all mutants, so that each source is transformed once. A mutant is patched in as its file is loaded. */
import { resolve } from 'node:path'
import type { TestError } from 'vitest'
import { createVitest, type TestCase, type Vitest } from 'vitest/node'
import { patched } from '../sim/mutants/patch.ts'
import type { SourceMutant } from './mutant.ts'

/** `late`: the test has failed only by running out of time, also in `expect.poll`. */
type State = 'passed' | 'failed' | 'late'

export interface Played {
  /** Nothing for a test that did not run: its file has no such test, or a hook has failed. */
  readonly states: ReadonlyMap<string, State>
  /** The first line of each error. */
  readonly errors: readonly string[]
}

const escaped = (text: string) => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')
/** Vitest puts ` > ` between the parts of a name, where a mutant has a space. */
const patternOf = (name: string) => escaped(name).replaceAll(' ', ' (?:> )?')
const isTimeOut = ({ message, cause }: TestError) =>
  /^(Test|Hook) timed out/.test(message) || /did not succeed in time/.test(cause?.message ?? '')
const nameOf = (test: TestCase) => test.fullName.replaceAll(' > ', ' ')

export class MutatingVitest {
  #vitest!: Vitest
  #mutant: SourceMutant | undefined
  #isLoaded = false

  static async start(): Promise<MutatingVitest> {
    const self = new MutatingVitest()
    const plugin = { name: 'mutant', enforce: 'pre' as const, transform: (code: string, id: string) => self.#patch(code, id) }
    // Without the configuration file: its projects would not get the plugin.
    const options = {
      config: false as const,
      watch: false,
      // A module from the cache would lack the mutant, or have an earlier one.
      fsModuleCache: false,
      reporters: [{}],
      silent: true,
      include: ['{src,test}/**/*.test.ts'],
      setupFiles: 'test/support/setup.ts',
      testTimeout: 120_000,
      hookTimeout: 60_000,
      expect: { poll: { timeout: 20_000 } },
    }
    self.#vitest = await createVitest('test', options, { plugins: [plugin], resolve: { tsconfigPaths: true } })
    await self.#vitest.standalone()
    return self
  }

  /** Runs these tests of `file`. Throws if they have not loaded the mutant's file. */
  async play(file: string, tests: readonly string[], mutant?: SourceMutant): Promise<Played> {
    const vitest = this.#vitest
    for (const each of [this.#mutant, mutant]) if (each !== undefined) vitest.invalidateFile(resolve(each.file))
    this.#mutant = mutant
    this.#isLoaded = false
    vitest.setGlobalTestNamePattern(new RegExp(`^(${tests.map(patternOf).join('|')})$`))
    const { testModules } = await vitest.runTestSpecifications([vitest.getRootProject().createSpecification(resolve(file))])
    const module = testModules.find(({ moduleId }) => moduleId === resolve(file))!
    const states = new Map<string, State>()
    const errors = [...module.errors()]
    for (const test of module.children.allTests()) {
      const result = test.result()
      if (result.state === 'passed') states.set(nameOf(test), 'passed')
      if (result.state === 'failed') states.set(nameOf(test), result.errors.every(isTimeOut) ? 'late' : 'failed')
      errors.push(...(result.errors ?? []))
    }
    if (mutant !== undefined && !this.#isLoaded) throw new Error(`${file} has not loaded ${mutant.file}`)
    return { states, errors: errors.map(({ message }) => message.split('\n')[0]!) }
  }

  close(): Promise<void> {
    return this.#vitest.close()
  }

  #patch(code: string, id: string): string | undefined {
    const mutant = this.#mutant
    if (mutant === undefined || id !== resolve(mutant.file)) return undefined
    this.#isLoaded = true
    return patched(code, mutant, mutant.name)
  }
}
