/** Counts checked-out clients or running statements, so that a shutdown can wait for them. */
export class OpenWork {
  #count = 0
  #onNone: (() => void) | undefined

  get isEmpty(): boolean {
    return this.#count === 0
  }

  /** Counts one more until the returned function is called. Calling that again has no effect. */
  begin(): () => void {
    let isOpen = true
    this.#count++

    return () => {
      if (isOpen && --this.#count === 0) this.#onNone?.()
      isOpen = false
    }
  }

  /** Resolves when the count is zero, or returns `undefined` if it is now. Refuse new work first, and call this once. */
  ended(): Promise<void> | undefined {
    return this.#count === 0 ? undefined : new Promise(resolve => (this.#onNone = resolve))
  }
}

/** Counts `running` as part of `work` until it settles. */
export function counted<T>(work: OpenWork | undefined, running: Promise<T>): Promise<T> {
  if (work === undefined) return running

  // `finally` would make three promises for each statement.
  const end = work.begin()
  return running.then(
    result => {
      end()
      return result
    },
    error => {
      end()
      throw error
    },
  )
}
