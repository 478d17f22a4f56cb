import { describe, expect, test } from 'vitest'
import { ConfigurationError } from './errors.ts'
import { FLAG, number, oneOf } from './kinds.ts'
import { checkOptions, type Kinds, nearest, withDefaults } from './options.ts'

interface Example {
  readonly isolationLevel?: 'serializable'
  readonly timeoutMs?: number
  readonly readOnly?: boolean
}

const KINDS: Kinds<Example> = { isolationLevel: oneOf('serializable'), timeoutMs: number({ min: 0 }), readOnly: FLAG }
const check = (options: unknown) => () => checkOptions('begin()', options as Example, KINDS)

test('valid options pass, and undefined counts as missing', () => {
  check({})()
  check({ isolationLevel: 'serializable', timeoutMs: 0, readOnly: false })()
  check({ isolationLevel: undefined, timeoutMs: undefined })()
})

test.each<[options: unknown, message: string]>([
  [{ isolation: 'serializable' }, 'begin() has no option "isolation"; did you mean isolationLevel?'],
  [{ readonly: true }, 'begin() has no option "readonly"; did you mean readOnly?'],
  [{ tiemoutMs: 1 }, 'begin() has no option "tiemoutMs"; did you mean timeoutMs?'],
  [{ colour: undefined }, 'begin() has no option "colour"; it takes isolationLevel, timeoutMs, readOnly'],
  [{ isolationLevel: 'SERIALIZABLE' }, 'begin(): isolationLevel must be \'serializable\', not "SERIALIZABLE"'],
  [{ timeoutMs: '5' }, 'begin(): timeoutMs must be a number of at least 0, not "5"'],
  [{ timeoutMs: null }, 'begin(): timeoutMs must be a number of at least 0, not null'],
  [null, 'begin() takes an object of options, not null'],
  ['serializable', 'begin() takes an object of options, not "serializable"'],
  [AbortSignal.timeout(1_000), 'begin() has no option "aborted"; it takes isolationLevel, timeoutMs, readOnly'],
])('%o', (options, message) => {
  expect(check(options)).toThrow(ConfigurationError)
  expect(check(options)).toThrow(message)
})

test('a required option may not be missing', () => {
  const needed = (options: Example) => () => checkOptions('begin()', options, KINDS, 'timeoutMs')
  needed({ timeoutMs: 1 })()
  expect(needed({})).toThrow('begin(): timeoutMs must be a number of at least 0, not undefined')
})

test('a property that a library has added to every object is no option', () => {
  Object.defineProperty(Object.prototype, 'addedByALibrary', { value: 1, enumerable: true, configurable: true })
  try {
    check({ timeoutMs: 1 })()
  } finally {
    Reflect.deleteProperty(Object.prototype, 'addedByALibrary')
  }
})

test('a default replaces undefined, but no other value', () => {
  const given: { a?: number | undefined; b?: number | undefined } = { a: undefined, b: 0 }
  expect(withDefaults({ a: 1, b: 2 }, given)).toEqual({ a: 1, b: 0 })
})

describe('the most similar name', () => {
  const names = ['primary', 'replicas', 'nodes', 'pollIntervalMs', 'pollTimeoutMs', 'pool', 'store']
  test.each([
    ['replica', 'replicas'],
    ['Replicas', 'replicas'],
    ['pollInterval', 'pollIntervalMs'],
    ['polTimeoutMs', 'pollTimeoutMs'],
    ['stroe', 'store'],
    ['stores', 'store'],
    ['max', undefined],
    ['connectionString', undefined],
    ['', undefined],
    ['x'.repeat(100_000), undefined],
  ])('%.20s: %s', (name, expected) => expect(nearest(name, names)).toBe(expected))
})
