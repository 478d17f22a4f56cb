/** Lets the cells pass through one fault together. */
export class Barrier {
  #running: number
  #waiting: ((result: Promise<unknown>) => void)[] = []
  #action: (() => unknown) | undefined

  constructor(cells: number) {
    this.#running = cells
  }

  /** Waits until every running cell has called this, and then runs the first caller's `action` once. All get its result. */
  together<T>(action: () => T | Promise<T>): Promise<T> {
    this.#action ??= action
    const result = new Promise<unknown>(resolve => this.#waiting.push(resolve))
    this.#openIfComplete()
    return result as Promise<T>
  }

  /** A cell has ended or failed, so the others no longer wait for it. */
  leave(): void {
    this.#running--
    this.#openIfComplete()
  }

  #openIfComplete(): void {
    const action = this.#action
    if (action === undefined || this.#waiting.length < this.#running) return

    this.#action = undefined
    const result = Promise.resolve().then(action)
    for (const resolve of this.#waiting.splice(0)) resolve(result)
  }
}
