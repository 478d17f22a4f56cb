const SETTLED = Promise.resolve()

/** What the queue asks about a statement that has waited, at its turn. */
interface Waiting {
  /** Then {@link StatementQueue.failWaiting} spares it. */
  endsTransaction(): boolean
  /** Whether the server has it already, so that only its answer may fail it. */
  isSent(): boolean
}

/** Runs the statements of one client one after the other, as a connection does. */
export class StatementQueue {
  /** Settles when the last statement has ended. */
  #tail: Promise<unknown> = SETTLED
  #length = 0
  #isAborted = false
  /** The error for the statement at the head of the queue, if that one was cancelled. */
  #cancellation: Error | undefined
  /** How many of the next statements fail, and why: see {@link failWaiting}. */
  #failure: { readonly error: unknown; count: number } | undefined
  #wait: AbortController | undefined
  #rejectRead: ((error: Error) => void) | undefined
  readonly #isClosed: () => boolean
  readonly #onDrain: (() => void) | undefined

  /** `isClosed`: whether the client's connection has closed. `onDrain` is called when all statements have ended. */
  constructor(isClosed: () => boolean, onDrain: (() => void) | undefined) {
    this.#isClosed = isClosed
    this.#onDrain = onDrain
  }

  get isEmpty(): boolean {
    return this.#length === 0
  }

  /** Whether any statement waits behind the current one. */
  get hasWaiting(): boolean {
    return this.#length > 1
  }

  /** Resolves when all statements have ended, and after them the job that was given to `finally`. */
  get settled(): Promise<unknown> {
    return this.#tail
  }

  /** For an empty queue. Most clients send one statement at a time, which needs no chain of promises. */
  run<T>(statement: () => Promise<T>): Promise<T> {
    this.#length++
    return this.#endWith(statement())
  }

  /** For a queue that is not empty. */
  runBehind<T>(statement: () => Promise<T>, waiting: Waiting): Promise<T> {
    const checked = this.#unlessFailed(this.#unlessClosed(statement), waiting)
    this.#length++
    return this.#endWith(this.#tail.then(() => (waiting.isSent() ? statement() : checked())))
  }

  #endWith<T>(result: Promise<T>): Promise<T> {
    this.#tail = result.then(this.#onSettled, this.#onSettled)
    return result
  }

  readonly #onSettled = (): void => {
    this.#cancellation = undefined
    if (--this.#length === 0) this.#onDrain?.()
  }

  /** Fails all statements that have not been sent yet, and the read that {@link untilAborted} waits for. */
  abort(): void {
    this.#isAborted = true
    this.#rejectRead?.(terminated())
    this.#wait?.abort(terminated())
  }

  /**
   * Fails the statements that wait behind the current one, which has not reached a server. They were queued in the belief that
   * it would run, and would otherwise lack its transaction or its role. With a plain pool, the checkout would have failed.
   * Statements that come after the error, such as an ORM's ROLLBACK or a retry, run as usual.
   */
  failWaiting(error: unknown): void {
    this.#failure = { error, count: this.#length - 1 }
  }

  /**
   * Ends the waits of the statement at the head of the queue with `error`, and keeps it from being sent or retried. Later
   * statements are not affected, as on a server. Returns whether the statement was in {@link waitFor}.
   */
  cancel(error: Error): boolean {
    if (this.isEmpty) return false

    const wait = this.#wait
    this.#cancellation = error
    wait?.abort(error)
    return wait !== undefined
  }

  get isCancelled(): boolean {
    return this.#cancellation !== undefined
  }

  /** Runs `work`, which cleans up after the current statement, even if that statement was cancelled. */
  async cleanUp<T>(work: () => Promise<T>): Promise<T> {
    const cancellation = this.#cancellation
    this.#cancellation = undefined
    try {
      return await work()
    } finally {
      this.#cancellation ??= cancellation
    }
  }

  /** Runs `work`, which may wait for a connection. The signal aborts when this queue fails the statement. */
  waitFor<T>(work: (wait: AbortSignal) => Promise<T>): Promise<T> {
    const wait = new AbortController()
    const end = () => {
      if (this.#wait === wait) this.#wait = this.#rejectRead = undefined
    }
    this.#wait = wait
    if (this.#cancellation !== undefined) wait.abort(this.#cancellation)
    const working = work(wait.signal)
    working.then(end, end)
    return working
  }

  /** Fails the read that {@link untilAborted} waits for now, and no later one. */
  get rejectRead(): ((error: Error) => void) | undefined {
    return this.#rejectRead
  }

  throwIfAborted(): void {
    if (this.#isAborted) throw terminated()
    if (this.#cancellation !== undefined) throw this.#cancellation
  }

  /** Waits for a read that has no connection of its own. Its connection cannot be cut, since other reads may share it. */
  untilAborted<T>(read: (wait: AbortSignal) => Promise<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const rejectRead = (error: Error) => {
        reject(error)
        if (this.#rejectRead === rejectRead) this.#wait?.abort(error)
      }
      this.#rejectRead = rejectRead
      this.waitFor(read).then(resolve, reject)
    })
  }

  /** Runs a job after all statements. */
  finally(job: () => void): void {
    this.#tail = this.#tail.then(job)
  }

  #unlessFailed<T>(statement: () => Promise<T>, waiting: Waiting): () => Promise<T> {
    return () => {
      const failure = this.#failure
      if (failure === undefined || failure.count === 0) return statement()

      failure.count--
      return waiting.endsTransaction() ? statement() : Promise.reject(failure.error)
    }
  }

  /**
   * Makes a waiting statement fail if the connection closes before its turn. It then gets the error that the driver
   * gives to statements in its own queue. If the connection is closed before the statement is queued, the statement
   * is sent, and gets the driver's error for that.
   */
  #unlessClosed<T>(statement: () => Promise<T>): () => Promise<T> {
    if (this.#isClosed()) return statement
    return () => (this.#isClosed() ? Promise.reject(new Error('Connection terminated unexpectedly')) : statement())
  }
}

const terminated = () => new Error('Connection terminated')
