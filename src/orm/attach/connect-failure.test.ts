import { expect, test } from 'vitest'
import { markConnectError } from '../../core/execution/connect-errors.ts'
import { NotServedError } from '../../core/walk/not-served-error.ts'
import { connectFailureOf } from './connect-failure.ts'

const failureOf = (error: unknown) => connectFailureOf(error, ({ message }) => message === 'timeout')

test("a driver's error counts only if it arose while connecting", () => {
  const error = new Error('timeout')
  expect(failureOf(error)).toBeUndefined()

  markConnectError(error)

  expect(failureOf(error)).toEqual({ error, isTimeout: true })
  expect(failureOf(new NotServedError('the primary', [], 0, { cause: error }))).toEqual({ error, isTimeout: true })
})

test('a read that found no server has not timed out', () => {
  expect(failureOf(new NotServedError('the primary', [], 0))?.isTimeout).toBe(false)
})
