import { type ParseArgsConfig, parseArgs } from 'node:util'
import { nearest } from '../core/support/options.ts'
import { UsageError } from './errors.ts'
import type { Terminal } from './terminal.ts'

/** Exit codes. `INCONCLUSIVE`: `demo --once` or `verify` proves nothing. `UNUSABLE`: `check` cannot use an input file. */
export const EXIT = Object.freeze({ OK: 0, FAILED: 1, USAGE: 2, INCONCLUSIVE: 2, UNUSABLE: 2 })

export interface Command {
  readonly name: string
  /** One line for the list of commands. */
  readonly summary: string
  /** The text of `--help`. */
  readonly help: string
  /** Runs the command, and resolves to its exit code. Throws {@link UsageError} for wrong arguments. */
  run(args: readonly string[], terminal: Terminal): Promise<number>
}

export type Options = NonNullable<ParseArgsConfig['options']>

export type Parsed<O extends Options> = ReturnType<typeof parseArgs<{ options: O; allowPositionals: true; strict: true }>>

/** Parses a command's arguments. Throws {@link UsageError} for an unknown option, and for an option without its value. */
export function parse<const O extends Options>(args: readonly string[], options: O): Parsed<O> {
  try {
    return parseArgs({ args: [...args], options, allowPositionals: true, strict: true })
  } catch (error) {
    // Node's message goes on to explain positional arguments that begin with a dash. That does not help here.
    const [problem = ''] = (error instanceof Error ? error.message : String(error)).split('. To specify')
    const near = nearest(/^Unknown option '--([^']+)'/.exec(problem)?.[1] ?? '', Object.keys(options))
    throw new UsageError(near === undefined ? problem : `${problem}; did you mean --${near}?`, { cause: error })
  }
}

/** Throws {@link UsageError} if there are positional arguments. */
export function refusePositionals(positionals: readonly string[]): void {
  if (positionals.length > 0) throw new UsageError(`Unexpected argument '${positionals[0]}'`)
}

/** The value of a numeric option. Throws {@link UsageError} unless it is a whole number within the bounds. */
export function wholeNumber(option: string, value: string | undefined, fallback: number, min: number, max: number): number {
  if (value === undefined) return fallback
  const number = /^\d{1,15}$/.test(value) ? Number(value) : Number.NaN
  if (!(number >= min && number <= max)) {
    throw new UsageError(`${option} must be a whole number from ${min} to ${max}, not '${value}'`)
  }
  return number
}

/** The value of an option that has a list of known values. Throws {@link UsageError} for any other. */
export function oneOf<T extends string>(option: string, value: string, known: readonly T[]): T {
  const found = known.find(each => each === value.trim())
  if (found === undefined) throw new UsageError(`${option}: there is no '${value}'; expected one of ${known.join(', ')}`)
  return found
}
