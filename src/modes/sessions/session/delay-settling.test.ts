import { createRequire } from 'node:module'
import { expect, test, vi } from 'vitest'
import { delaySettling } from './delay-settling.ts'

const nextTurn = () => new Promise(resolve => setImmediate(resolve))

test.each<[string, (promise: Promise<number>) => Promise<unknown>]>([
  ['await', async promise => await promise],
  ['finally()', promise => promise.finally(() => {})],
  ['Promise.race()', promise => Promise.race([promise])],
  ["a tracer's call of the native then()", promise => Promise.prototype.then.call(promise, value => value)],
])('%s gets the result after the wait', async (_name, subscribe) => {
  const steps: unknown[] = []
  const wait = () => nextTurn().then(() => void steps.push('waited'))

  steps.push(await subscribe(delaySettling(Promise.resolve(1), wait)))
  expect(steps).toEqual(['waited', 1])
})

test('a rejection arrives too', async () => {
  await expect(delaySettling(Promise.reject(new Error('failed')), () => undefined)).rejects.toThrow('failed')
})

test('a library that has replaced the global Promise gets one of its own', async () => {
  const Bluebird: PromiseConstructor = createRequire(import.meta.url)('bluebird')
  vi.stubGlobal('Promise', Bluebird)
  const delayed = delaySettling(
    Bluebird.resolve(nextTurn()).then(() => 1),
    () => undefined,
  )
  vi.unstubAllGlobals()

  expect(delayed).toBeInstanceOf(Bluebird)
  expect(await delayed).toBe(1)
})
