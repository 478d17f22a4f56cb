import { EventEmitter, errorMonitor } from 'node:events'
import { isObject } from '../../../core/support/describe-value.ts'
import { type SentStatement, sentBy } from './sent-statement.ts'
import { isSqlError, SENDING_METHODS } from './statement-watch.ts'

type Method = (...args: unknown[]) => unknown

interface Sent extends SentStatement {
  /** Whether the server has refused it. The listener has tolerated that, or the connection would have been closed. */
  isRefused: boolean
}

/**
 * Records the statements that set up one connection of the driver: see `repeated-set-up.ts`. It takes the place of the connection's
 * prototype, so it sees what the driver gets, and the application can still wrap and unwrap the connection's methods.
 */
export class SetUpRecorder {
  readonly #connection: object
  readonly #driver: Record<string, Method>
  /** `undefined`: the recording is incomplete. */
  #sent: Sent[] | undefined
  #isRecording = false

  /** `isListener`: whether the caller belongs to the listeners of this connection. */
  constructor(connection: object, isListener: () => boolean) {
    this.#connection = connection
    this.#driver = Object.getPrototypeOf(connection)

    const methods: Record<string, Method> = Object.create(this.#driver)
    for (const name of SENDING_METHODS.filter(each => each in this.#driver)) {
      methods[name] = (...args) => {
        if (this.#isRecording) return this.#record(name, args)
        if (isListener()) this.#sent = undefined
        return this.#driver[name]!.apply(connection, args)
      }
    }
    Object.setPrototypeOf(connection, methods)
  }

  start(): void {
    this.#sent = []
    this.#isRecording = true
  }

  stop(): void {
    this.#isRecording = false
  }

  mayReplay(isHarmless: (text: string) => boolean): boolean {
    const isConstant = (values: unknown) => values === undefined || (Array.isArray(values) && !values.some(isObject))
    return this.#sent?.every(({ text, values }) => typeof text === 'string' && isConstant(values) && isHarmless(text)) === true
  }

  /**
   * Rejects unless each statement ends as it did for the listener, whose next step may have depended on that. A refused text is
   * sent too, because MySQL keeps the effect of its statements before the error.
   */
  async replay(): Promise<void> {
    for (const { method, text, values, isRefused } of this.#sent ?? []) {
      const error = await new Promise(resolve => void this.#driver[method]!.call(this.#connection, text, values, resolve))
      const endsAsBefore = isRefused ? isSqlError(error) : !error
      if (!endsAsBefore)
        throw error ?? new Error("a statement of the connection's setup no longer fails, so it cannot be replayed")
    }
  }

  #record(method: string, args: unknown[]): unknown {
    const sent = { ...sentBy(method, args), isRefused: false }
    this.#sent?.push(sent)

    const noteEnd = (error: unknown) => {
      sent.isRefused = isSqlError(error)
    }
    const noting = (callback: Method) =>
      function (this: unknown, error: unknown, ...results: unknown[]) {
        noteEnd(error)
        return callback.call(this, error, ...results)
      }

    const notingArgs = args.map(each => (typeof each === 'function' ? noting(each as Method) : each))
    const result = this.#driver[method]!.apply(this.#connection, notingArgs)
    if (result instanceof Promise) result.catch(noteEnd)
    else if (result instanceof EventEmitter) result.on(errorMonitor, noteEnd)
    return result
  }
}
