/** Knows which step a server's next message answers, and which statements are prepared there. */
import { FRONT } from '../../wire/index.ts'
import type { Prepared, WireStep } from './step.ts'

/**
 * A server answers in the order of the steps, with two exceptions. After an error in an extended query it skips
 * everything up to the next Sync. And during COPY FROM it ignores Sync.
 */
export class ExpectedAnswers {
  /** By the answers so far. */
  readonly prepared = new Map<string, Prepared>()
  /** For each name: the last step that makes or ends that statement, while it has no answer. */
  readonly changing = new Map<string, WireStep>()
  #steps: WireStep[] = []
  #at = 0
  #lacksSync = false
  /** What the server does with the next step that is sent. */
  #mode: 'run' | 'skip-to-sync' | 'copy-in' = 'run'

  get first(): WireStep | undefined {
    return this.#steps[this.#at]
  }

  get unanswered(): readonly WireStep[] {
    return this.#steps.slice(this.#at)
  }

  /** Whether the server waits for the rest of a request. */
  get isOpen(): boolean {
    return this.#lacksSync || this.#mode !== 'run'
  }

  /** Whether the step has neither been answered nor skipped. */
  includes(step: WireStep): boolean {
    return this.#steps.includes(step, this.#at)
  }

  /** The server's statement of this name is not the client's any more. The next use replaces it. */
  disown(name: string): void {
    const known = this.prepared.get(name)
    if (known !== undefined) this.prepared.set(name, { ...known })
  }

  /** Call it for each step that is sent. */
  add(step: WireStep): void {
    const { type } = step
    if (type === FRONT.copyData || type === FRONT.flush || type === FRONT.terminate) return

    if (step.isCopy) {
      // A client may send all its data before the server has asked for it.
      if (this.#mode === 'copy-in') this.#mode = 'run'
      else if (this.first !== undefined) this.#steps.push(step)
      return
    }

    if (this.#mode === (type === FRONT.sync ? 'copy-in' : 'skip-to-sync')) return
    if (type === FRONT.sync) this.#mode = 'run'
    this.#lacksSync = !step.isFinal
    this.#steps.push(step)
    if (step.isChange && (type !== FRONT.query || this.prepared.has('') || this.changing.size > 0)) {
      this.changing.set(step.name!, step)
    }
  }

  /** The first step has its whole answer. `isDone`: that is no error. */
  settle(isDone: boolean): void {
    const step = this.first!
    if (step.isChange) step.applyTo(this.prepared, isDone)
    this.#next()
  }

  /** The server has sent an error. */
  fail(): void {
    if (this.#mode === 'copy-in') this.#mode = 'run'
    if (this.first === undefined || this.first.isFinal) return
    this.settle(false)
    while (this.first !== undefined && this.first.type !== FRONT.sync) this.#next()
    if (this.first === undefined) this.#mode = 'skip-to-sync'
  }

  /** The server is ready, though no step waited for that: a COPY had failed before the server read a Sync. */
  resume(): void {
    if (this.#mode === 'skip-to-sync') this.#mode = 'run'
    this.#lacksSync = false
  }

  /** The server asks for the data of COPY FROM. */
  beginCopy(): void {
    const later = this.#steps.splice(this.#at + 1)
    const end = later.findIndex(step => step.isCopy)
    this.#mode = end < 0 ? 'copy-in' : 'run'
    for (const [at, step] of later.entries())
      if (end < 0 || at < end ? step.type !== FRONT.sync : at > end) this.#steps.push(step)
    this.#lacksSync = this.#steps.at(-1)?.isFinal === false
  }

  #next(): void {
    do {
      const step = this.#steps[this.#at++]!
      if (this.changing.size > 0 && this.changing.get(step.name!) === step) this.changing.delete(step.name!)
    } while (this.first?.isCopy)
    // A pipeline may never run empty.
    if (this.#at === this.#steps.length || (this.#at > 1024 && 2 * this.#at > this.#steps.length)) {
      this.#steps = this.#steps.slice(this.#at)
      this.#at = 0
    }
  }
}
