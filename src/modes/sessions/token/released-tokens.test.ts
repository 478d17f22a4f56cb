/** Releases run side by side. These texts come from the released codec, and must never change. */
import { expect, test } from 'vitest'
import { Position } from '../../../core/position/position.ts'
import { systemClock } from '../../../core/time/clock.ts'
import { TokenCodec } from './codec.ts'
import { EMPTY_HISTORY, type History, UNCERTAIN_HISTORY } from './history.ts'
import { SIGNATURE_BYTES } from './layout.ts'

const NOW = 1_700_000_000_000
const codec = new TokenCodec({ secret: 'the secret of the fixtures', clock: { ...systemClock, wallNow: () => NOW } })
const at = (offset: bigint) => Position.at('7000000000000000001/1', offset)
const bodyOf = (token: string) => [...Buffer.from(token, 'base64url').subarray(0, -SIGNATURE_BYTES)]

const RELEASED: readonly (readonly [token: string, history: History, boundTo?: string])[] = [
  ['AQAJnM0vAYvP5WgAAQFhJP7pk7wAAQAAAAEBAQAAAAAAAAAAZA8RJLtsFFS32c37vkIl4qQ', { ...EMPTY_HISTORY, writes: at(100n) }],
  ['AQEJnM0vAYvP5WgAAGUbmFE9Vm1TQ5NG7U-19b0', UNCERTAIN_HISTORY],
  [
    'AQIJnM0vAYvP5WgA6vgM-1xnuO0BAWEk_umTvAABAAAAAQEBAAAAAAAAAABkAgEAAAAAAAAAAMgDAQAAAAAHAAAAAAAAASxljbwIS4PrxJ0EhRTabeyC',
    { writes: at(100n), reads: at(200n), uncertain: false, marks: new Map([[7, at(300n)]]) },
    'ann',
  ],
]

test('released tokens are read and written as they were', () => {
  for (const [token, history, boundTo] of RELEASED) {
    expect(codec.encode(history, { boundTo })).toBe(token)
    expect(new TokenCodec({ secret: 'the secret of the fixtures' }).decode(token, { boundTo })).toEqual(history)
  }
})

test('a token for late writes is an uncertain released one with one more section, at which older readers stop', () => {
  for (const [token, history, boundTo] of RELEASED) {
    const late = codec.encode({ ...history, lateUntil: 0x0102_0304_0506 }, { boundTo })
    const [version, flags, ...rest] = bodyOf(token)
    expect(bodyOf(late)).toEqual([version, flags! | 1, ...rest, 4, 1, 1, 2, 3, 4, 5, 6])
    expect(codec.decode(late, { boundTo })).toEqual({ ...history, uncertain: true, lateUntil: 0x0102_0304_0506 })
  }
})

test('a token whose positions do not fit keeps the time of its late writes', () => {
  const writes = Position.of(Array.from({ length: 20 }, (_, i) => ({ lineage: `${i}/1`, offset: 1n })))
  expect(codec.decode(codec.encode({ ...EMPTY_HISTORY, writes, lateUntil: NOW }))).toEqual({
    ...UNCERTAIN_HISTORY,
    lateUntil: NOW,
  })
})
