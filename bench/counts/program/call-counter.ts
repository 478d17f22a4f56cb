/** Counts the calls of Tidemark's functions with V8's precise coverage. */
import { readdirSync, readFileSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { Session } from 'node:inspector/promises'
import type { FunctionCalls } from '../protocol.ts'

const BUNDLE = new URL('./', import.meta.resolve('tidemark')).href
/** The bundler puts such a comment before each module. */
const MODULE_COMMENT = /^\/\/(?:#region)? .*?dist\/(\S+)\.js$/gm
const EXCERPT_LENGTH = 60

const inspector = new Session()
inspector.connect()
await inspector.post('Profiler.enable')
await inspector.post('Profiler.startPreciseCoverage', { callCount: true })

export class CallCounter {
  /** By the script's URL, and then by the function's range in it. */
  readonly #scripts = new Map<string, Map<string, Profiler.FunctionCoverage>>()

  async during(work: () => Promise<void>): Promise<void> {
    // Taking the counts resets them.
    await inspector.post('Profiler.takePreciseCoverage')
    await work()
    const { result } = await inspector.post('Profiler.takePreciseCoverage')

    for (const script of result) if (script.url.startsWith(BUNDLE)) this.#add(script)
  }

  perOperation(operations: number): FunctionCalls[] {
    return [...this.#scripts].flatMap(([url, functions]) => {
      const source = readFileSync(new URL(url), 'utf8')
      const modules = [...source.matchAll(MODULE_COMMENT)]

      return [...functions.values()].map(({ functionName, ranges }) => {
        const { startOffset, endOffset, count } = ranges[0]!
        const module = modules.findLast(({ index }) => index < startOffset)?.[1] ?? moduleThatExports(functionName)
        return {
          file: module === undefined ? url.slice(BUNDLE.length) : `src/${module}.ts`,
          name: functionName || source.slice(startOffset, endOffset).replace(/\s+/g, ' ').slice(0, EXCERPT_LENGTH),
          calls: count / operations,
        }
      })
    })
  }

  #add({ url, functions }: Profiler.ScriptCoverage): void {
    const totals = this.#scripts.get(url) ?? new Map<string, Profiler.FunctionCoverage>()
    this.#scripts.set(url, totals)

    for (const coverage of functions) {
      const range = coverage.ranges[0]!
      const key = `${range.startOffset}-${range.endOffset}`
      range.count += totals.get(key)?.ranges[0]?.count ?? 0
      if (range.count > 0) totals.set(key, coverage)
    }
  }
}

/** For a chunk's first module, whose comment the bundler drops together with a constant that it has inlined. */
function moduleThatExports(name: string): string | undefined {
  const compiled = new URL('../', BUNDLE)
  const exportsIt = (file: string) => readFileSync(new URL(file, compiled), 'utf8').includes(`export function ${name}(`)

  const files = readdirSync(compiled, { recursive: true, encoding: 'utf8' })
  return files.find(file => file.endsWith('.js') && exportsIt(file))?.slice(0, -'.js'.length)
}
