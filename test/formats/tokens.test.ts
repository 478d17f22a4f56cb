/** Tokens that the named commits have issued. Never change their texts. */
import { expect, test } from 'vitest'
import { MAX_OFFSET, Position } from '../../src/core/position/position.ts'
import { systemClock } from '../../src/core/time/clock.ts'
import { TokenCodec } from '../../src/modes/sessions/token/codec.ts'
import { EMPTY_HISTORY, type History } from '../../src/modes/sessions/token/history.ts'
import { at, ISSUED_AT, SECRET } from './stored.ts'

const TEN_YEARS_MS = 10 * 365 * 86_400_000
const codec = new TokenCodec({ secret: SECRET, clock: { ...systemClock, wallNow: () => ISSUED_AT + TEN_YEARS_MS } })

const placeholders = [3, 4, 5, 6].map(id => Position.at(`7000000000000000001/${id}`, MAX_OFFSET))

test.each<[string, string, Partial<History>]>([
  ['1137b43: a write', 'AQAJjECcAYvP5WgAAQFhJP7pk7wAAQAAAAEBAQAAAAAAAAAAZHRcL4cs0MduatfHHh3NBHc', { writes: at(100n) }],
  ['1137b43: uncertain', 'AQEJjECcAYvP5WgAAAIJERRn8kbY8-1qhVrXmuM', { uncertain: true }],
  [
    '2bd69e7: a write in a scope',
    'AQAJjECcAYvP5WgAAQFhJP7pk7wAAQAAAAEBAQAAAAAAAAAAZAMBAAAAAAcAAAAAAAABLPyyAL84c8TXqTq_G9Zx6AI',
    { writes: at(100n), marks: new Map([[7, at(300n)]]) },
  ],
  [
    '2bd69e7: late writes',
    'AQEJjECcAYvP5WgAAQFhJP7pk7wAAQAAAAEBAQAAAAAAAAAAZAQBAYvP5d0wvAYbx8bAtDynt5yv0EaUWQ',
    { writes: at(100n), uncertain: true, lateUntil: ISSUED_AT + 30_000 },
  ],
  [
    '2bd69e7: the tenth GTID of a MySQL server',
    'AQAJjECcAaLlLks3AQAPYmVrVVhZUEsuakNpSWtpAQEAAAAAAAAAAArl4YQ9xpEQN-hEwgRZXXt0',
    { writes: Position.at('bekUXYPK.jCiIki', 10n) },
  ],
  [
    'ea84315: an overflow, with writes on six timelines',
    'AQEJjECcAYvP5WgABAFhJP7pk7wAAQAAAAMBYST-6ZO8AAEAAAAEAWEk_umTvAABAAAABQFhJP7pk7wAAQAAAAYBBAD__________wH__________wL__________wP__________186wcmSIs7MPi5_E28eTX0',
    { writes: placeholders.reduce((all, each) => all.join(each)), uncertain: true },
  ],
])('%s', (_, token, history) => {
  expect(codec.decode(token)).toEqual({ ...EMPTY_HISTORY, ...history })
})

test('1137b43: a write and a read, bound to a user', () => {
  const token = 'AQIJjECcAYvP5WgAyyZfz7ODiPABAWEk_umTvAABAAAAAQEBAAAAAAAAAABkAgEAAAAAAAAAAMjO9gpAGZ9IJ5FdztifzHze'

  expect(codec.decode(token, { boundTo: 'ann' })).toEqual({ ...EMPTY_HISTORY, writes: at(100n), reads: at(200n) })
  expect(() => codec.decode(token, { boundTo: 'bob' })).toThrow(expect.objectContaining({ reason: 'other-user' }))
})

test('2ab5a2d: flag 4, of a redirect', () => {
  const content = codec.open('AQQJjECcAYvP5WgAAQFhJP7pk7wAAQAAAAEBAQAAAAAAAAAAZG69UPGe_G6AFFMWbJEIU68')

  expect(content).toMatchObject({ history: { writes: at(100n), uncertain: true }, isOfRedirect: true, issuedAt: ISSUED_AT })
})
