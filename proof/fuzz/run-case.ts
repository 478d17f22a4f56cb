import type { Finding, Target } from './target.ts'

/** How often a slow case is measured. A busy machine is slow only sometimes; a slow case is slow every time. */
const TIMINGS = 3

const HUNG = Symbol('hung')

/** Uncaught errors during a case, for example from an event handler or a promise that nothing awaits. */
const uncaught: unknown[] = []

/** Collects uncaught errors as findings, so that they do not end the process. Returns the function that stops this. */
export function catchUncaught(): () => void {
  const note = (error: unknown) => uncaught.push(error)
  // After this warning, Node uses a timer of 1 ms instead of the requested time. That is always a bug.
  const noteOverflow = (warning: Error) => warning.name === 'TimeoutOverflowWarning' && note(warning)
  process.on('uncaughtException', note).on('unhandledRejection', note).on('warning', noteOverflow)
  return () => {
    process.off('uncaughtException', note).off('unhandledRejection', note).off('warning', noteOverflow)
  }
}

/** Runs a case on its target. Returns what went wrong, if anything. Never rejects. */
export async function runCase<Case>(target: Target<Case>, input: Case): Promise<Finding | undefined> {
  uncaught.length = 0
  let leastMs = Number.POSITIVE_INFINITY
  for (let timing = 0; timing < TIMINGS; timing++) {
    const startedAt = process.cpuUsage()
    const finding = await fed(target, input)
    const { user, system } = process.cpuUsage(startedAt)
    if (finding !== undefined) return finding
    // Node reports an unhandled rejection only after all microtasks.
    await new Promise(resolve => setImmediate(resolve))
    if (uncaught.length > 0) return { kind: 'crash', message: `uncaught: ${described(uncaught[0])}` }
    leastMs = Math.min(leastMs, (user + system) / 1_000)
    if (target.cpuBoundMs === undefined || leastMs <= target.cpuBoundMs) return undefined
  }
  return { kind: 'wait', message: `it takes ${leastMs.toFixed(0)} ms of processor time, more than ${target.cpuBoundMs} ms` }
}

async function fed<Case>(target: Target<Case>, input: Case): Promise<Finding | undefined> {
  let timer: NodeJS.Timeout | undefined
  const deadline = new Promise<typeof HUNG>(resolve => {
    timer = setTimeout(resolve, target.deadlineMs, HUNG)
  })
  try {
    const outcome = await Promise.race([target.check(input), deadline])
    if (outcome === HUNG) return { kind: 'wait', message: `it is still running after ${target.deadlineMs} ms` }
    return outcome
  } catch (error) {
    return { kind: 'crash', message: described(error) }
  } finally {
    clearTimeout(timer)
  }
}

export function described(error: unknown): string {
  return error instanceof Error ? (error.stack ?? String(error)) : `not even an error: ${String(error)}`
}
