import { expect, test } from 'vitest'
import { RowLocks } from './row-locks.ts'

test('a time-out that a freeze has held back does nothing once the lock is granted', () => {
  const due: (() => void)[] = []
  // A timer that has fired in a frozen server waits for the thaw, and cannot be cancelled any more.
  const locks = new RowLocks((_, run) => ({ cancel() {}, id: due.push(run) }), 100)
  const answers: string[] = []
  const [first, second, third] = [{}, {}, {}]
  locks.acquire(first, 'k', () => {})
  locks.acquire(second, 'k', has => answers.push(`second ${has}`))
  locks.acquire(third, 'k', has => answers.push(`third ${has}`))
  locks.release(first)
  for (const run of due) run()
  expect(answers).toEqual(['third false', 'second true'])
})
