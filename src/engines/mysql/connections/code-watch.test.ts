import { expect, test } from 'vitest'
import { VirtualClock } from '../../../core/support/virtual-clock.js'
import { analyse } from '../statement/analyse.js'
import { CodeWatch } from './code-watch.js'

const LIST_MS = 400

test.each([
  ['orders', false],
  ['order_totals', true],
])('a list that comes late still decides for a read of %s that was sent before it', async (name, reachesCode) => {
  const clock = new VirtualClock()
  const watch = new CodeWatch({
    clock,
    async onPrimary(work) {
      await new Promise<void>(resolve => clock.setTimer(resolve, LIST_MS))
      return work(async () => [{ name: 'order_totals', kind: 'VIEW' }], { version: 'MariaDB' })
    },
    isPrimaryWell: () => true,
    onNewCode() {},
    warn() {},
  })
  const read = analyse(`SELECT id FROM ${name}`, new Set())
  const sentAt = clock.now()
  const firstVerdict = watch.reachesCode(read)

  await clock.advance(60_000)

  expect(await firstVerdict).toBe(true)
  expect(watch.reachesCode(read, sentAt)).toBe(reachesCode)
})
