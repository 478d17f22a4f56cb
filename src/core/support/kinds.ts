/** Checks for option values that several parts of Tidemark accept. `checkOptions` runs them. */

import { describeValue, isObject } from './describe-value.ts'
import type { Kind } from './options.ts'

/** The longest delay that Node's timers accept, in milliseconds. A timer with a longer delay fires at once. */
export const MAX_TIMER_MS = 2 ** 31 - 1

/** The greatest cache size that an option accepts. `LRUCache` allocates memory for all entries when it is created. */
export const MAX_ENTRIES = 10_000_000

interface Range {
  /** Accept only whole numbers. Default false. */
  readonly integer?: boolean
  /** The smallest accepted number. */
  readonly min?: number
  /** Used in place of `min`: accept only numbers greater than this. */
  readonly above?: number
  /** The greatest accepted number. Default: no limit. */
  readonly max?: number
}

/** Accepts a finite number within the range. */
export function number({ integer = false, min, above, max = Number.MAX_VALUE }: Range): Kind {
  const least = above === undefined ? `of at least ${min}` : `greater than ${above}`
  const most = max === Number.MAX_VALUE ? '' : ` and at most ${max}`
  return {
    expected: `${integer ? 'a whole number' : 'a number'} ${least}${most}`,
    fits: value =>
      typeof value === 'number' &&
      (integer ? Number.isSafeInteger(value) : Number.isFinite(value)) &&
      (above === undefined ? value >= min! : value > above) &&
      value <= max,
  }
}

/** Accepts one of the given strings. */
export function oneOf(...texts: readonly string[]): Kind {
  const quoted = texts.map(text => `'${text}'`)
  const last = quoted.pop()!
  return {
    expected: quoted.length === 0 ? last : `${quoted.join(', ')} or ${last}`,
    fits: value => texts.includes(value as string),
  }
}

/** Accepts an object that has these methods. `expected` describes it in the error message "... must be <expected>". */
export function having(expected: string, ...methods: readonly string[]): Kind {
  return { expected, fits: value => hasMethods(value, methods) }
}

/** Accepts a non-empty text. `expected` describes it in the error message "... must be <expected>". */
export function text(expected: string): Kind {
  return { expected, fits: value => typeof value === 'string' && value !== '' }
}

/** Accepts any object. `expected` describes it in the error message "... must be <expected>". */
export function object(expected: string): Kind {
  return { expected, fits: isObject }
}

/** Accepts every value. The code that uses the option checks the value itself, and has a better error message. */
export const ANYTHING: Kind = { expected: 'anything', fits: () => true }
/** Any text, also the empty one. */
export const TEXT: Kind = { expected: 'a string', fits: value => typeof value === 'string' }
export const NAME = text('a name')
export const FLAG: Kind = { expected: 'true or false', fits: value => typeof value === 'boolean' }
export const CALLBACK: Kind = { expected: 'a function', fits: value => typeof value === 'function' }
export const CLOCK = having('a clock', 'now', 'wallNow', 'setTimer', 'random')
export const SIGNAL = having('an AbortSignal', 'addEventListener', 'throwIfAborted')
/** A time limit in milliseconds. */
export const TIMEOUT = number({ min: 0, max: MAX_TIMER_MS })

export const HEADER: Kind = {
  expected: 'the name of an HTTP header',
  fits: value => typeof value === 'string' && /^[\w-]+$/.test(value),
}

export const GUARANTEE: Kind = {
  ...oneOf('read-your-writes', 'monotonic-reads', 'latest', 'commit-wait'),
  found: value =>
    value === 'sessions' || value === 'session'
      ? `${describeValue(value)}. For sessions, use 'read-your-writes'`
      : describeValue(value),
}

export const SCOPE: Kind = {
  expected: 'the name of a scope, or a list of names',
  fits: value => typeof value === 'string' || (Array.isArray(value) && value.every(name => typeof name === 'string')),
}

export const LADDER: Kind = {
  expected: 'a list of rungs such as [replica(), primary()]',
  fits: value => Array.isArray(value) && value.every(isRung),
  found: value =>
    Array.isArray(value) ? `a list with ${describeValue(value.find(each => !isRung(each)))}` : describeValue(value),
}

export const WRITE_POLICY: Kind = {
  expected: "a write policy such as quorum() or appliedOn('any')",
  fits: value =>
    hasMethods(value, ['acknowledgedBy']) && hasMethods((value as { readonly target?: unknown }).target, ['reached']),
}

function isRung(value: unknown): boolean {
  const { name, step } = (value ?? {}) as { readonly name?: unknown; readonly step?: unknown }
  return typeof step === 'function' && typeof name === 'string'
}

function hasMethods(value: unknown, names: readonly string[]): boolean {
  if (!isObject(value)) return false
  for (const name of names) if (typeof (value as Record<string, unknown>)[name] !== 'function') return false
  return true
}
