import { expect, test } from 'vitest'
import type { PrimaryReason } from '../../../core/events/primary-reason.ts'
import { ADVICE } from '../../../core/notices/advice.ts'
import { dryRunRemedies } from './dry-run-remedies.ts'

test.each([
  { defersBegin: false, hasStore: false },
  { defersBegin: true, hasStore: false },
  { defersBegin: false, hasStore: true },
])('no remedy advises an option that is set: %j', configured => {
  const replaced = dryRunRemedies(undefined, configured)
  const remedies = Object.entries(ADVICE).map(([reason, { remedy }]) => replaced[reason as PrimaryReason] ?? remedy)

  expect(remedies.join().includes('deferBegin')).toBe(!configured.defersBegin)
  expect(remedies.join().includes('add a token store')).toBe(!configured.hasStore)
})
