import { runInThisContext } from 'node:vm'
import { expect, test } from 'vitest'
import { doesNothing } from './does-nothing.ts'

/** The test's compiler would rewrite a function's text. */
const compile = (source: string) => runInThisContext(`(${source})`)

test.for([
  '() => {}',
  '()=>void 0',
  '() => undefined',
  '() => null',
  'async () => {}',
  'function () { /* optional */ }',
  'function noop() {\n  // Nothing to do.\n}',
])('%j does nothing', source => {
  expect(doesNothing(compile(source))).toBe(true)
})

test.for([
  '() => next()',
  '() => { next() }',
  '() => { /* first */ next() /* last */ }',
  '() => { // first\n next() }',
  '() => { next("//") }',
  '() => () => {}',
  '(() => next()).bind(null)',
])('%j may do something', source => {
  expect(doesNothing(compile(source))).toBe(false)
})
