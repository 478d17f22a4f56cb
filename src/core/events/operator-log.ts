/** Writes lines for an operator to the application's logger, and limits how often a recurring problem is logged. */
import { type Clock, systemClock } from '../time/clock.ts'
import { DEFAULT_NAME, publish } from './events.ts'

/** A logger such as `console` or pino. Each call has a single string argument. */
export interface Logger {
  /** Logs recovery from an earlier problem, and the result of a dry run. Without it, that result goes to `log`, if any. */
  info?(message: string): void
  /** Logs a problem that an operator should know about or fix. */
  warn(message: string): void
}

/**
 * Says which warnings count as the same. A string, like a `kind`, must be a constant. Whatever varies, such as a route or a
 * table, is the `subject`. Each kind has room for `max` subjects (default 100), so a flood of one kind silences no other.
 */
export type LogKey = string | { readonly kind: string; readonly subject: string; readonly max?: number }

/** A function is called only if the line is logged. */
type Message = string | (() => string)

const MAX_SUBJECTS = 100

export class OperatorLog {
  readonly #name: string | undefined
  readonly #prefix: string
  readonly #logger: Logger | undefined
  readonly #clock: Pick<Clock, 'now'>
  readonly #lead: string
  /** For each kind, when each of its subjects may be logged again. The subject that was logged first comes first. */
  readonly #dueAt = new Map<string, Map<string, number>>()

  /** `name`: the database's name, which begins each line. Without a `logger`, all lines go to `process.emitWarning`. */
  constructor(name: string | undefined, logger: Logger | undefined, clock: Pick<Clock, 'now'> = systemClock, lead = '') {
    this.#name = name
    this.#prefix = name === undefined ? '' : `${name}: `
    this.#logger = logger
    this.#clock = clock
    this.#lead = lead
  }

  /** A log for one part of the database. Its warnings begin with `lead`, and it has keys of its own. */
  forPart(lead: string): OperatorLog {
    return new OperatorLog(this.#name, this.#logger, this.#clock, lead)
  }

  /** Logs that a problem is over. Never throws. Without a logger it goes where the warning went, which would otherwise stand for good. */
  info(message: string): void {
    const line = this.#prefix + message
    if (this.#logger === undefined) process.emitWarning(line, 'TidemarkRecovery')
    else this.#write('info', line, () => {})
  }

  /** Logs a problem, and publishes a `tidemark:warning` event. Never throws. */
  warn(message: string, cause?: unknown): void {
    publish('tidemark:warning', () => ({ db: this.#name ?? DEFAULT_NAME, message: this.#lead + message, cause }))
    const line = this.#prefix + this.#lead + message
    const emit = () => process.emitWarning(line, 'TidemarkWarning')
    if (this.#logger === undefined) emit()
    else this.#write('warn', line, emit)
  }

  /** As {@link warn}, but only the first time for this key, and only while its kind has room. Returns whether it logged. */
  once(key: LogKey, message: Message, cause?: unknown): boolean {
    return this.every(Number.POSITIVE_INFINITY, key, message, cause)
  }

  /** As {@link once}, but the key is forgotten after `periodMs`, which also makes room for another subject. */
  every(periodMs: number, key: LogKey, message: Message, cause?: unknown): boolean {
    const { kind, subject, max = MAX_SUBJECTS } = typeof key === 'string' ? { kind: key, subject: '' } : key
    const now = this.#clock.now()
    const subjects = this.#subjectsOf(kind, now)
    if (subjects.has(subject) || subjects.size >= max) return false

    subjects.set(subject, now + periodMs)
    this.warn(typeof message === 'string' ? message : message(), cause)
    return true
  }

  /** How many subjects of this kind are remembered. Lets a caller skip costly work for a line that has no room. */
  count(kind: string): number {
    return this.#subjectsOf(kind, this.#clock.now()).size
  }

  /** The subjects that are not due yet. A kind has one period, so they become due in the order in which they were logged. */
  #subjectsOf(kind: string, now: number): Map<string, number> {
    const subjects = this.#dueAt.getOrInsertComputed(kind, () => new Map<string, number>())

    for (const [subject, dueAt] of subjects) {
      if (dueAt > now) break
      subjects.delete(subject)
    }
    return subjects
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
