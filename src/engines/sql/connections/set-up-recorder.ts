import { isObject } from '../../../core/support/describe-value.js'
import { SENDING_METHODS } from './statement-watch.js'

type Method = (...args: unknown[]) => unknown
/** The method's name, and the statement's text and values. */
type Sent = readonly [name: string, text: unknown, values: unknown]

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
        if (this.#isRecording) this.#sent?.push(sentBy(name, args))
        else if (isListener()) this.#sent = undefined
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
    return this.#sent?.every(([, text, values]) => typeof text === 'string' && isConstant(values) && isHarmless(text)) === true
  }

  /** Rejects if a statement fails. */
  async replay(): Promise<void> {
    for (const [name, text, values] of this.#sent ?? []) {
      await new Promise<void>((resolve, reject) => {
        this.#driver[name]!.call(this.#connection, text, values, (error: unknown) => (error ? reject(error) : resolve()))
      })
    }
  }
}

function sentBy(name: string, [input, second]: unknown[]): Sent {
  const options = Object(input) as { text?: unknown; sql?: unknown; values?: unknown }
  const values = (typeof second === 'function' ? undefined : second) ?? options.values
  return [name, options.text ?? options.sql ?? input, Array.isArray(values) ? [...values] : values]
}
