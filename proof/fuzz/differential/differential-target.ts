import * as fc from 'fast-check'
import { MissingPeerError } from '../../../src/core/support/errors.ts'
import { shrink } from '../../sim/shrink.ts'
import { type Finding, Tally, type Target } from '../target.ts'
import { drawScenario } from './draw-scenario.ts'
import { type Difference, play } from './play.ts'
import { describeStep, type Scenario, type Step } from './scenario.ts'
import { Stage } from './stage.ts'

const SHRINKING_MS = 90_000

/** Whole sessions through the proxy, beside direct ones. A case is the seed of a scenario. `undefined` without PostgreSQL. */
export async function openDifferentialTarget(hasCommitWait = false): Promise<Target<number> | undefined> {
  const draw = (seed: number): Scenario => {
    const drawn = drawScenario(seed)
    return hasCommitWait ? { ...drawn, options: { ...drawn.options, guarantee: 'commit-wait' } } : drawn
  }
  const stage = await Stage.open(hasCommitWait ? 2 : 1).catch(error => {
    if (!(error instanceof MissingPeerError)) throw error
  })
  if (stage === undefined) return undefined
  const seen = new Tally()
  let last: Difference | undefined
  return {
    name: hasCommitWait ? 'differential-commit-wait' : 'differential',
    seen,
    turns: 5,
    deadlineMs: 600_000,
    cases: fc.noShrink(fc.noBias(fc.nat())),
    async check(seed) {
      const scenario = draw(seed)
      last = undefined
      last = await play(stage, scenario, seen)
      return last && findingOf(scenario, last)
    },
    reduce: async seed => last && findingOf(...(await reduce(stage, draw(seed), last))),
    close: () => stage.close(),
  }
}

/** Removes steps, and then statements, while the same kind of difference remains. */
export async function reduce(stage: Stage, scenario: Scenario, first: Difference): Promise<[Scenario, Difference]> {
  const endsAt = performance.now() + SHRINKING_MS
  const stop = () => performance.now() > endsAt
  let best: [Scenario, Difference] = [scenario, first]
  const fails = async (steps: readonly Step[]) => {
    const difference = await play(stage, { ...scenario, steps }, new Tally())
    if (difference?.message !== first.message) return false
    best = [{ ...scenario, steps }, difference]
    return true
  }
  const steps = await shrink(scenario.steps.slice(0, first.steps), fails, { stop })
  const singles = steps.flatMap(oneByOne)
  if (singles.length > steps.length && !stop() && (await fails(singles))) await shrink(singles, fails, { stop })
  return best
}

function oneByOne(step: Step): Step[] {
  if (step.kind !== 'send') return [step]
  return step.pipeline.flatMap(({ form, statements }) =>
    statements.map(each => ({ ...step, pipeline: [{ form, statements: [each] }] })),
  )
}

export function findingOf({ steps, options }: Scenario, difference: Difference): Finding {
  const sent = difference.sent.map(({ node, text, isRun, isFailed }) => {
    return `  ${node} ${isFailed ? 'refuses' : isRun ? 'runs' : 'prepares'}: ${text.replace(/\s+/g, ' ').slice(0, 110)}`
  })
  const lines = [
    `${difference.message} differs with ${JSON.stringify(options)}, after:`,
    ...steps.slice(0, difference.steps).map((step, at) => `${String(at + 1).padStart(3)}. ${describeStep(step)}`),
    `direct: ${difference.direct.join(', ')}`,
    `proxy:  ${difference.proxied.join(', ')}`,
    ...(sent.length > 0 ? ["in the last client's step:", ...sent] : []),
  ]
  return { kind: difference.proxied.includes('no answer') ? 'wait' : 'accepted', message: lines.join('\n') }
}
