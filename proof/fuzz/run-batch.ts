import * as fc from 'fast-check'
import { runCase } from './run-case.ts'
import type { Finding, Target } from './target.ts'

export interface BatchOptions {
  /** Determines all cases of the batch. */
  readonly seed: number
  /** fast-check's path to a single case: its number, and how it was shrunk. Default: all cases. */
  readonly path?: string | undefined
  /** No new case starts after this time. */
  readonly timeLimitMs: number
  /** Cases go on past the time limit until the target has counted all of these. So a slow machine reaches them, too. */
  readonly reaches?: readonly string[]
}

export interface Failure extends Finding {
  readonly target: string
  /** The shrunk case as source text. */
  readonly input: string
  readonly seed: number
  readonly path: string
}

export interface Batch {
  readonly cases: number
  readonly failure?: Failure
}

type Details = fc.RunDetails<[unknown]>

/** The most cases of one seed. */
const MAX_CASES = 1_000
/** The time limit for shrinking a failing case. */
const SHRINKING_MS = 5_000
const MAX_INPUT_CHARACTERS = 4_000

class FoundError extends Error {
  readonly finding: Finding
  constructor(finding: Finding) {
    super(finding.message)
    this.finding = finding
  }
}

/** Runs cases on a target until one fails, then shrinks that case. */
export async function runBatch<Case>(target: Target<Case>, options: BatchOptions): Promise<Batch> {
  const { seed, path, timeLimitMs, reaches = [] } = options
  let cases = 0
  let endsAt = performance.now() + timeLimitMs
  const property = fc.property(target.cases as fc.Arbitrary<unknown>, async input => {
    // Do not use fast-check's time limits: they abandon the running case, and it would disturb the next one.
    if (performance.now() >= endsAt && reaches.every(name => name in target.seen.counts)) return
    cases++
    const finding = await runCase(target as Target, input)
    if (finding !== undefined) throw new FoundError(finding)
  })
  const once = path === undefined ? { numRuns: MAX_CASES } : { numRuns: 1, path }
  const first = await detailsOf(property, { seed, endOnFailure: true, ...once })
  if (!first.failed) return { cases }
  if (target.reduce !== undefined) {
    const reduced = await target.reduce(first.counterexample![0] as Case)
    return { cases, failure: { ...failureOf(target.name, seed, first, true), ...reduced } }
  }
  const counted = cases
  endsAt = performance.now() + SHRINKING_MS
  const shrunk = path === undefined ? await detailsOf(property, { seed, path: first.counterexamplePath ?? '0' }) : first
  return { cases: counted, failure: failureOf(target.name, seed, shrunk.failed ? shrunk : first, shrunk.failed) }
}

/** Runs the property, and resolves even if a case fails. */
async function detailsOf(property: fc.Property<[unknown]>, parameters: fc.Parameters<[unknown]>): Promise<Details> {
  const { promise, resolve } = Promise.withResolvers<Details>()
  await fc.assert(property, { ...parameters, noDefaultPlugins: true, plugins: [() => ({ onAllRunsComplete: resolve })] })
  return promise
}

function failureOf(target: string, seed: number, details: Details, repeatable: boolean): Failure {
  const { errorInstance, counterexample, counterexamplePath } = details
  const finding: Finding =
    errorInstance instanceof FoundError ? errorInstance.finding : { kind: 'crash', message: String(errorInstance) }
  const text = fc.stringify(counterexample?.[0])
  const input = text.length > MAX_INPUT_CHARACTERS ? `${text.slice(0, MAX_INPUT_CHARACTERS)}… (${text.length} characters)` : text
  const note = repeatable ? '' : ' (it failed once, but not when it was repeated)'
  return { target, kind: finding.kind, message: finding.message + note, input, seed, path: counterexamplePath ?? '0' }
}
