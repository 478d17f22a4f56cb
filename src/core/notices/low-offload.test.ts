import { expect, test } from 'vitest'
import type { PrimaryReason } from '../events/primary-reason.ts'
import { PrimaryStatements } from '../events/primary-statements.ts'
import { LowOffload } from './low-offload.ts'

type Read = readonly [times: number, text: string, reason?: PrimaryReason | undefined, eachMs?: number]

function watch() {
  const lines: string[] = []
  const statements = new PrimaryStatements()
  const onPrimary: Record<string, number> = {}
  const timeMs = { total: 0, onPrimary: {} as Record<string, number> }
  let total = 0
  let now = 0

  const watcher = new LowOffload({
    log: { warn: line => lines.push(line), info: line => lines.push(line) },
    host: { isProxy: false, statements: () => statements.top() },
    reads: () => structuredClone({ total, onPrimary, timeMs }),
  })
  watcher.update(now)

  function pass(minutes: number, ...readsPerMinute: Read[]) {
    for (let minute = 0; minute < minutes; minute++) {
      for (const [times, text, reason, eachMs = 0] of readsPerMinute) {
        total += times
        timeMs.total += times * eachMs
        if (reason === undefined) continue
        onPrimary[reason] = (onPrimary[reason] ?? 0) + times
        timeMs.onPrimary[reason] = (timeMs.onPrimary[reason] ?? 0) + times * eachMs
        for (let done = 0; done < times; done++) statements.add(text, reason, eachMs)
      }
      now += 60_000
      watcher.update(now)
    }
  }
  return { lines, watcher, pass }
}

const ON_REPLICA: Read = [30, 'SELECT * FROM posts']

test('names the statement that keeps most reads on the primary in the log, but not in the notice', () => {
  const { lines, watcher, pass } = watch()
  pass(100, [1_000, 'SELECT * FROM posts'])
  pass(3, ON_REPLICA, [70, 'SELECT touch(id) FROM users', 'primary-only'])

  expect(lines).toEqual([expect.stringMatching(/served 70% .* \(primary-only\), mostly SELECT … FROM users\. Declare read-only/)])
  expect(watcher.notice?.details).toEqual([expect.stringMatching(/\(primary-only\)\. Declare read-only/)])
})

test('counts the reads of long chains, whatever their statements', () => {
  const { lines, pass } = watch()
  pass(3, ON_REPLICA, ...['a', 'b', 'c'].map((table): Read => [30, `SELECT * FROM ${table}`, 'long-chain']))
  expect(lines).toEqual([expect.stringMatching(/served 75% .* \(long-chain\)/)])
})

test('names the statement that takes most of the time among many that are as frequent', () => {
  const { lines, pass } = watch()
  const cheap = ['a', 'b', 'c'].map((table): Read => [100, `SELECT * FROM ${table}`, 'transaction', 1])
  pass(3, [100, 'SELECT * FROM posts', undefined, 1], ...cheap, [100, 'SELECT * FROM report', 'transaction', 6])
  expect(lines).toEqual([expect.stringMatching(/served 80% of the recent reads, and 90% of the read time\..* FROM report\./)])
})

test.each<[string, Read[]]>([
  [
    'many reads that take little time',
    [
      [500, 'SELECT * FROM users', 'behind', 1],
      [10, 'SELECT * FROM report', undefined, 300],
    ],
  ],
  [
    'a few reads that wait for locks',
    [
      [500, 'SELECT * FROM users', undefined, 1],
      [5, 'SELECT * FROM jobs FOR UPDATE', 'primary-only', 9_000],
    ],
  ],
  ['a health check', [[500, 'SELECT 1', 'no-table']]],
  ['the write pool', [[500, 'SELECT * FROM users', 'primary-pool']]],
  ['many different transactions', ['a', 'b', 'c'].map(table => [100, `SELECT * FROM ${table}`, 'transaction'])],
])('says nothing about %s', (_name, reads) => {
  const { lines, pass } = watch()
  pass(20, ON_REPLICA, ...reads)
  expect(lines).toEqual([])
})

test('says nothing about two minutes of lag at a time', () => {
  const { lines, pass } = watch()
  for (let spike = 0; spike < 3; spike++) {
    pass(2, [200, 'SELECT * FROM posts', 'behind'])
    pass(1, [200, 'SELECT * FROM posts'])
  }
  expect(lines).toEqual([])
})
