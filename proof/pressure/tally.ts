import { PATIENCE_MS } from '../../test/support/patience.ts'

/** The watchdog counts ticks, so a blocked event loop counts as one, however long it is. */
const TICK_MS = 500

/** Counts the operations of one application that finish, and says why the others did not. */
export class Tally {
  finished = 0
  /** While this returns true, operations may wait for any length of time. */
  mayWait = () => false
  /** How often each problem has occurred. */
  readonly #problems = new Map<string, number>()
  /** Each gives up one operation in flight. */
  readonly #pending = new Set<() => void>()
  #watchdog: NodeJS.Timeout | undefined
  #quietTicks = 0

  get problems(): string[] {
    return [...this.#problems].map(([problem, count]) => (count === 1 ? problem : `${problem} (${count} times)`))
  }

  note(problem: string): void {
    this.#problems.set(problem, (this.#problems.get(problem) ?? 0) + 1)
  }

  /**
   * Resolves to the operation's result, or to `undefined` if it fails or hangs. Hanging is no matter of speed: it means that
   * no operation at all has ended for `PATIENCE_MS`.
   */
  count<T>(label: string, operation: Promise<T>): Promise<T | undefined> {
    return new Promise(resolve => {
      const end = (result: T | undefined, problem?: string) => {
        if (!this.#pending.delete(giveUp)) return
        if (problem === undefined) this.finished++
        else this.note(`${label}: ${problem}`)
        this.#restartWatchdog()
        resolve(result)
      }
      const giveUp = () => end(undefined, 'no answer')

      this.#pending.add(giveUp)
      this.#restartWatchdog()
      operation.then(end, error => end(undefined, describe(error)))
    })
  }

  #restartWatchdog(): void {
    clearInterval(this.#watchdog)
    this.#quietTicks = 0
    if (this.#pending.size > 0) this.#watchdog = setInterval(this.#tick, TICK_MS)
  }

  readonly #tick = (): void => {
    if (this.mayWait() || ++this.#quietTicks * TICK_MS < PATIENCE_MS) return
    for (const giveUp of [...this.#pending]) giveUp()
  }
}

/** Without numbers, so that equal errors are counted together. */
function describe(error: { code?: string; message: string }): string {
  return `${error.code ?? ''} ${error.message.replaceAll(/\d+/g, 'N').slice(0, 120)}`.trim()
}
