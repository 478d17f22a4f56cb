/** Which errors become a 503. `test/rules/session-cache.long.test.ts` has the wrappers of real ORMs. */
import { expect, test } from 'vitest'
import { retryLater } from '../../src/http/frameworks/retry-later.ts'
import { NotReadyError } from '../../src/index.ts'

const wrap = (cause: unknown) => new Error('failed', { cause })

test('several wrappers are searched', () => {
  expect(retryLater(wrap(wrap(new NotReadyError(2_500))))).toMatchObject({ status: 503, headers: { 'Retry-After': '3' } })
})

test('a copy with only the code and the message keeps its delay', () => {
  const { code, message } = new NotReadyError(2_500)

  expect(NotReadyError.find({ code, message: `Invalid invocation:\n${message}` })?.retryAfterMs).toBe(2_500)
})

test('a wrapper keeps the status that the application has given it', () => {
  const error = Object.assign(wrap(new NotReadyError(1)), { status: 409 })

  expect(retryLater(error)).toMatchObject({ status: 409 })
})

test('other errors are not recognized, even if they quote the message', () => {
  const circular = wrap(undefined)
  circular.cause = circular

  for (const error of [undefined, null, 'text', circular, new Error(new NotReadyError(1).message)]) {
    expect(NotReadyError.find(error)).toBeUndefined()
  }
})
