/** Reuses the abort controllers of waits. Hardly any is aborted, and on Node 20 a new signal costs more than routing a read. */

const MAX_SPARE = 256
const spare: AbortController[] = []

export function takeController(): AbortController {
  return spare.pop() ?? new AbortController()
}

/** Call it once, when the wait has ended. The caller must not abort the controller afterwards: it may be another request's. */
export function returnController(controller: AbortController): void {
  if (!controller.signal.aborted && spare.length < MAX_SPARE) spare.push(controller)
}
