import { expect, test } from 'vitest'
import { VirtualClock } from '../../core/time/virtual-clock.ts'
import { FullReplicas } from './full-replicas.ts'

test('a pause is short at first, doubles while refusals continue, and starts over after a quiet time', async () => {
  const clock = new VirtualClock()
  const full = new FullReplicas(clock, { log() {} })
  const replica = { id: 'replica-1' }
  const login = { user: 'app', database: 'shop' }

  async function expectPause(ms: number): Promise<void> {
    full.noteRefusal(replica, login, new Error('full'))
    full.noteRefusal(replica, login, new Error('full'))

    await clock.advance(ms - 1)
    expect(() => full.throwIfPaused(replica, login)).toThrow('full')
    await clock.advance(1)
    expect(() => full.throwIfPaused(replica, login)).not.toThrow()
  }

  for (const ms of [250, 500, 1_000, 2_000, 4_000, 5_000, 5_000]) await expectPause(ms)
  await clock.advance(5_000)
  await expectPause(250)
})
