/** Browsers keep cookies for 400 days. These jars were filled by the named commits. */
import { describe, expect, test } from 'vitest'
import { systemClock } from '../../src/core/time/clock.ts'
import { tokenExchange } from '../../src/http/exchange.ts'
import type { History } from '../../src/modes/sessions/token/history.ts'
import { TestDatabase } from '../http/fixtures.ts'
import { at, ISSUED_AT, SECRET, stored } from './stored.ts'

type Jar = readonly { readonly pair: string; readonly expiresAt: number }[]

const JARS: Record<string, Jar> = JSON.parse(stored('cookies.json'))
const SECOND = 1_000
const HOUR = 3_600_000

/** Each jar has a write at 100. The primary reports 300 until ten minutes after it, and 400 later. */
const positionAfter = (time: number) => at(time < ISSUED_AT + 600_000 ? 300n : 400n)

/** What the reads of a request must see, `afterMs` after the write. */
function neededWith(jar: Jar, afterMs: number, region?: string): History {
  const now = ISSUED_AT + afterMs
  const db = new TestDatabase({ secret: SECRET, clock: { ...systemClock, wallNow: () => now }, positionAfter, region })
  const pairs = jar.filter(({ expiresAt }) => expiresAt > now).map(({ pair }) => pair)

  const { session, finish } = tokenExchange(db)(new Headers({ cookie: pairs.join('; ') }), { method: 'GET' })
  const needed = session.causal.here
  finish()
  return needed
}

const exactly = (offset: bigint) => ({ writes: at(offset), uncertain: false })

describe('d6ced1e', () => {
  test('a recent stamp needs only its write', () => {
    expect(neededWith(JARS['d6ced1e: write'], SECOND)).toMatchObject(exactly(100n))
  })

  test('an old stamp has no duration, so it needs a recent position of the primary', () => {
    expect(neededWith(JARS['d6ced1e: write'], HOUR)).toMatchObject(exactly(400n))
  })

  test('an old stamp that `seen` confirms needs the same', () => {
    expect(neededWith(JARS['d6ced1e: write, and a page two minutes later'], HOUR)).toMatchObject(exactly(400n))
  })
})

describe('59ca260', () => {
  test('a recent stamp needs only its write', () => {
    expect(neededWith(JARS['59ca260: write'], SECOND)).toMatchObject(exactly(100n))
  })

  test('an old stamp with a duration needs a position from soon after its response', () => {
    expect(neededWith(JARS['59ca260: write'], HOUR)).toMatchObject(exactly(300n))
  })

  test('`late-*` covers the writes of a WebSocket, also after a concurrent response has overwritten `last`', () => {
    const late = JARS['59ca260: write, and a WebSocket'].filter(({ pair }) => pair.startsWith('tidemark.late-'))
    const overwritten = [...JARS['59ca260: write'], ...late]

    expect(neededWith(JARS['59ca260: write, and a WebSocket'], HOUR)).toMatchObject({ uncertain: true })
    expect(neededWith(overwritten, HOUR)).toMatchObject(exactly(400n))
  })

  test('`region-*` makes only the other regions uncertain', () => {
    expect(neededWith(JARS['59ca260: write in the region eu'], HOUR, 'eu')).toMatchObject({ uncertain: false })
    expect(neededWith(JARS['59ca260: write in the region eu'], HOUR, 'us')).toMatchObject({ uncertain: true })
  })
})
