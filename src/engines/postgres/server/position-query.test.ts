import { expect, test } from 'vitest'
import { ConfigurationError } from '../../../core/support/errors.ts'
import { ServerReplacedError } from './answerer.ts'
import { type CheckRow, identityOf, observationOf } from './position-query.ts'
import { upperBoundOf } from './read-bound.ts'

const row: CheckRow = {
  recovering: true,
  received: '0/3000100',
  applied: '0/3000100',
  timeline: '2',
  system: '7',
  pid: 1,
  incarnation: '7/1700000000.000001/1700000000.000002',
  function_schema: null,
  version: 180_004,
  segment_size: '16777216',
  block_size: '8192',
  may_see: true,
  search_path: 'app, public',
  database: 'shop',
  path_setting: 'public',
  user_name: 'app',
  has_own_schema: false,
}
const identity = identityOf(row)
const seen = (changes: Partial<CheckRow>) => observationOf({ ...row, ...changes }, identity, 1, 2)

test('a server that is too old is refused, and the error says what to do', () => {
  expect(() => identityOf({ ...row, version: 120_015 })).toThrow(ConfigurationError)
  expect(() => identityOf({ ...row, version: 120_015 })).toThrow(/PostgreSQL 12 is too old.*Upgrade/)
})

test('a standby may await the rest of a record only just before the end of a received page', () => {
  expect(seen({ received: '0/200E000', applied: '0/200DFF8' }).tornAt).toBe(0x200e000n)
  expect(seen({ received: '0/200E040', applied: '0/200DFF8' }).tornAt).toBeUndefined()
  expect(seen({ received: '0/200E000', applied: '0/2000028' }).tornAt).toBeUndefined()
})

test('a standby is refused if the role may not see its history; on a primary every role may', () => {
  expect(() => identityOf({ ...row, may_see: false })).toThrow(/tidemark grants/)
  expect(identityOf({ ...row, may_see: false, recovering: false }).system).toBe('7')
})

test('an answer that came through a pooler counts only if it is from the same incarnation of the server', () => {
  const [system, postmaster, checkpointer] = row.incarnation.split('/')
  expect(seen({}).role).toBe('replica')
  // A session that noted its server before its user could see the checkpointer.
  expect(seen({ incarnation: `${system}/${postmaster}` }).role).toBe('replica')
  for (const other of [`${system}/${postmaster}/9`, `${system}/9/${checkpointer}`, `9/${postmaster}/${checkpointer}`])
    expect(() => seen({ incarnation: other })).toThrow(ServerReplacedError)
})

test('null means unknown, and is never taken for a position', () => {
  expect(seen({ timeline: null })).toMatchObject({ epoch: undefined })
  expect(seen({ applied: null })).toMatchObject({ applied: undefined })
})

test.each([{ timeline: '' }, { timeline: 'x' }, { timeline: '0' }, { timeline: '-1' }, { applied: '' }, { applied: 'x/y' }])(
  'unparsable %j throws',
  changes => {
    expect(() => seen(changes)).toThrow(SyntaxError)
  },
)

test('a standby gives its timeline as a decimal number, a primary as a hexadecimal one', () => {
  expect(seen({ timeline: '10' })).toMatchObject({ role: 'replica', epoch: 10 })
  expect(seen({ recovering: false, timeline: '00000010' })).toMatchObject({ role: 'primary', epoch: 16 })
})

test("only a primary's position carries a page header", () => {
  expect(seen({ applied: '0/3002018' }).applied).toBe(0x3002018n)
  expect(seen({ recovering: false, timeline: '00000001', applied: '0/3002018' }).applied).toBe(0x3002000n)
})

test('while a record may be in flight, the bound of a read on a standby is the replay position plus one', () => {
  const bound = (changes: Partial<CheckRow>) => upperBoundOf({ ...row, ...changes }, identity)?.entries[0]
  expect(bound({})).toEqual({ lineage: '7/2', offset: 0x3000100n })
  expect(bound({ received: '0/3000200' })).toEqual({ lineage: '7/2', offset: 0x3000101n })
  expect(bound({ received: null })).toEqual({ lineage: '7/2', offset: 0x3000101n })
  expect(bound({ timeline: null })).toBeUndefined()
  expect(bound({ recovering: false, timeline: '00000002', received: null })).toEqual({ lineage: '7/2', offset: 0x3000100n })
})
