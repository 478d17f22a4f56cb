/**
 * Checks the options that a caller passes in, for programs in plain JavaScript, which no compiler checks.
 *
 * An unknown option is an error, because ignoring it would be worse. Somebody who writes `{ isolation:
 * 'serializable' }` would believe that the transaction is serializable.
 */

import { describeValue, isObject } from './describe-value.ts'
import { ConfigurationError } from './errors.ts'

/** What values an option accepts. */
export interface Kind {
  /** Describes the accepted values in the error message "... must be <expected>". */
  readonly expected: string
  /** Whether the option accepts `value`. Never throws, whatever `value` is. */
  fits(value: unknown): boolean
  /** Describes the rejected value in the message "... must be <expected>, not <found>". Default: the value, shortened. */
  found?(value: unknown): string
}

/** Which values each option of `T` accepts. The compiler reports an option that is missing here. */
export type Kinds<T> = { readonly [K in keyof T]-?: Kind }

/**
 * Throws {@link ConfigurationError} for an unknown option, and suggests the most similar known one. Throws the
 * same error for a value of the wrong kind, and when the option `needed` is missing. `undefined` counts as
 * missing.
 *
 * `whose` names the function in the message, for example `tidemark()`. This check runs for every statement with
 * options, so it allocates nothing when the options are valid.
 */
export function checkOptions<T extends object>(whose: string, options: T, kinds: Kinds<T>, needed?: keyof T & string): void {
  if (!isObject(options)) throw new ConfigurationError(`${whose} takes an object of options, not ${describeValue(options)}`)
  for (const name in options) {
    const kind = kinds[name]
    if (kind?.expected === undefined) {
      // Every object has this property, because some library has extended `Object.prototype`.
      if (name in Object.prototype) continue
      throw unknownOption(whose, name, Object.keys(kinds))
    }
    const value = options[name]
    if (value !== undefined && !kind.fits(value)) throw wrongValue(whose, name, value, kind)
  }
  if (needed !== undefined && options[needed] === undefined) throw wrongValue(whose, needed, undefined, kinds[needed])
}

/**
 * Returns the defaults, overridden by the options. An option that is `undefined` keeps its default, unlike with
 * `{ ...defaults, ...options }`.
 */
export function withDefaults<T extends object, D extends Partial<T>>(
  defaults: D,
  options: T,
): T & { readonly [K in keyof D & keyof T]-?: Exclude<T[K], undefined> } {
  const given = Object.entries(options).filter(([, value]) => value !== undefined)
  return { ...defaults, ...Object.fromEntries(given) } as never
}

function wrongValue(whose: string, name: string, value: unknown, kind: Kind): ConfigurationError {
  const found = kind.found?.(value) ?? describeValue(value)
  return new ConfigurationError(`${whose}: ${name} must be ${kind.expected}, not ${found}`)
}

function unknownOption(whose: string, name: string, names: readonly string[]): ConfigurationError {
  const near = nearest(name, names)
  const advice = near === undefined ? `it takes ${names.join(', ')}` : `did you mean ${near}?`
  return new ConfigurationError(`${whose} has no option ${describeValue(name)}; ${advice}`)
}

/**
 * Returns the one of `names` that the caller probably meant by `name`, or `undefined`. Two names are similar when one
 * begins with the other, or when at most a third of the letters differ.
 */
export function nearest(name: string, names: readonly string[]): string | undefined {
  const letters = name.slice(0, MAX_LETTERS).toLowerCase()
  let best: string | undefined
  let least = Number.POSITIVE_INFINITY
  for (const other of names) {
    const those = other.toLowerCase()
    const [short, long] = letters.length < those.length ? [letters, those] : [those, letters]
    const share = short.length > 3 && long.startsWith(short) ? 0 : changes(letters, those) / long.length
    if (share > 1 / 3 || share >= least) continue
    best = other
    least = share
  }
  return best
}

/** `nearest` compares only this many letters of the given name, to bound the work. */
const MAX_LETTERS = 50

/** The edit distance of two strings: how many letters to change, add, remove or swap with the next letter. */
function changes(one: string, other: string): number {
  let before: number[] = []
  let row = Array.from({ length: other.length + 1 }, (_, i) => i)
  for (let i = 1; i <= one.length; i++) {
    const next = [i]
    for (let j = 1; j <= other.length; j++) {
      const same = one[i - 1] === other[j - 1]
      const swapped = one[i - 1] === other[j - 2] && one[i - 2] === other[j - 1]
      const least = Math.min(next[j - 1]! + 1, row[j]! + 1, row[j - 1]! + (same ? 0 : 1))
      next.push(swapped ? Math.min(least, before[j - 2]! + 1) : least)
    }
    before = row
    row = next
  }

  return row[other.length]!
}
