import { expect, test } from 'vitest'
import type { LogRecord } from '../engine/log-part.ts'
import { UnreadCommits } from './unread-commits.ts'

const commit = (transaction: string, end: bigint, ...subtransactions: string[]): LogRecord => ({
  kind: 'commit',
  transaction,
  subtransactions,
  end,
})

test('the changes of open transactions beyond the read log are needed by no read', () => {
  const unread = new UnreadCommits()
  unread.enter({ records: [commit('1', 90n, '2')], to: 100n, ended: ['1', '2'] }, 500n)
  expect(unread.upTo).toBe(0n)
})

test("an asynchronous commit is needed at its answer's position until it has been read", () => {
  const unread = new UnreadCommits()
  unread.enter({ records: [], to: 100n, ended: ['1'] }, 500n)
  unread.enter({ records: [{ kind: 'change', transaction: '1' }], to: 200n, ended: [] }, 600n)
  expect(unread.upTo).toBe(500n)
  unread.enter({ records: [commit('1', 300n)], to: 300n, ended: [] }, 700n)
  expect(unread.upTo).toBe(0n)
})

test('a transaction without a last record is needed until the log has passed its answer', () => {
  const unread = new UnreadCommits()
  unread.enter({ records: [], to: 100n, ended: ['1'] }, 500n)
  unread.enter({ records: [], to: 499n, ended: [] }, 600n)
  expect(unread.upTo).toBe(500n)
  unread.enter({ records: [], to: 500n, ended: [] }, 600n)
  expect(unread.upTo).toBe(0n)
})

test('a commit that was read before it ended is not unread', () => {
  const unread = new UnreadCommits()
  unread.enter({ records: [commit('1', 100n)], to: 100n, ended: [] }, 100n)
  unread.enter({ records: [], to: 100n, ended: ['1'] }, 500n)
  expect(unread.upTo).toBe(0n)
})

test('if the engine cannot name the ended transactions, the whole answer is needed', () => {
  const unread = new UnreadCommits()
  unread.enter({ records: [], to: 100n }, 500n)
  unread.enter({ records: [], to: 200n, ended: [] }, 600n)
  expect(unread.upTo).toBe(500n)
})
