import { expect, test } from 'vitest'
import type { AttachOptions } from '../contract/options.ts'
import { withPromotableReplicas } from './postgres-promotion.ts'

const READ_ONLY = '-c default_transaction_read_only=on'

function optionsOfReplica(own: string | undefined, ofPrimary?: string, options: AttachOptions = {}): unknown {
  const settings = { primary: { options: ofPrimary }, replicas: [{ options: own }], limits: undefined, setUp: undefined }
  return withPromotableReplicas(settings, options).replicas[0]!.options
}

test.for([READ_ONLY, '-cDEFAULT_TRANSACTION_READ_ONLY=1', '--default-transaction-read-only=true'])('only %s is removed', flag => {
  expect(optionsOfReplica(flag)).toBe('')
  expect(optionsOfReplica(`-c jit=off ${flag} -c work_mem=8MB`)).toBe('-c jit=off -c work_mem=8MB')
})

test('a replica without options gets none', () => {
  expect(optionsOfReplica(undefined, READ_ONLY)).toBeUndefined()
})

test('an application that is read-only on the primary stays so, as does a reader endpoint', () => {
  expect(optionsOfReplica(READ_ONLY, READ_ONLY)).toBe(READ_ONLY)
  expect(optionsOfReplica(READ_ONLY, undefined, { replicas: [{ balanced: true }] })).toBe(READ_ONLY)
})
