/** Returned rows tell of a commit. So with commit wait, the events of a write's short answer wait for its end. */

/** A longer answer is passed on as it comes, since it need not fit into memory. */
const MAX_EVENTS = 1_000

export class HeldRows {
  readonly #events: (() => unknown)[] = []
  readonly #defers: (goOn: () => void) => boolean
  #isReleased = false

  /** `defers` returns whether the application has paused the rows. It then calls `goOn` when that ends. */
  constructor(defers: (goOn: () => void) => boolean = () => false) {
    this.#defers = defers
  }

  add(emit: () => unknown): void {
    if (this.#events.push(emit) > MAX_EVENTS || this.#isReleased) this.release()
  }

  /** Emits what is held, and holds nothing more. */
  readonly release = (): void => {
    this.#isReleased = true
    while (this.#events.length > 0 && !this.#defers(this.release)) this.#events.shift()!()
  }
}
