/** Writes lines for an operator to the application's logger. */
import { DEFAULT_NAME, publish } from './events.js'

/** A logger such as `console` or pino. Each call has a single string argument. */
export interface Logger {
  /** Logs recovery from an earlier problem. Without this method, only problems are logged. */
  info?(message: string): void
  /** Logs a problem that an operator should know about or fix. */
  warn(message: string): void
}

export class OperatorLog {
  readonly #db: string
  readonly #prefix: string
  readonly #logger: Logger | undefined

  /** `name`: the database's name, which begins each line. Without a `logger`, warnings go to `process.emitWarning`. */
  constructor(name: string | undefined, logger: Logger | undefined) {
    this.#db = name ?? DEFAULT_NAME
    this.#prefix = name === undefined ? '' : `${name}: `
    this.#logger = logger
  }

  /** Logs that a problem is over. Never throws. Without a logger nothing is written. */
  info(message: string): void {
    this.#write('info', this.#prefix + message, () => {})
  }

  /** Logs a problem, and publishes a `tidemark:warning` event. Never throws. */
  warn(message: string, cause?: unknown): void {
    publish('tidemark:warning', () => ({ db: this.#db, message, cause }))
    const line = this.#prefix + message
    const emit = () => process.emitWarning(line, 'TidemarkWarning')
    if (this.#logger === undefined) emit()
    else this.#write('warn', line, emit)
  }

  /**
   * Passes a line to the logger, and calls `onFailure` if the logger throws or rejects. A query may be running at that
   * time. A broken logger must not fail the query, nor end the process.
   */
  #write(level: 'info' | 'warn', line: string, onFailure: () => void): void {
    try {
      const written: unknown = this.#logger?.[level]?.(line)
      if (written instanceof Promise) written.catch(onFailure)
    } catch {
      onFailure()
    }
  }
}
