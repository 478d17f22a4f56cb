import { expect, test, vi } from 'vitest'
import { VirtualClock } from '../../../../core/time/virtual-clock.ts'
import { analyse } from '../../statement/analyse.ts'
import { CodeWatch } from './code-watch.ts'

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

/** A watch whose server lists `objects`, as they are at the time. */
function watching(objects: { name: string; kind: string }[]) {
  const onNewCode = vi.fn()
  const clock = new VirtualClock()
  const watch = new CodeWatch({
    clock,
    onPrimary: work => work(async () => objects, { version: 'MariaDB' }),
    isPrimaryWell: () => true,
    onNewCode,
    warn() {},
  })
  return { watch, clock, onNewCode }
}

test.each([
  ['SELECT * FROM orders', false],
  ['SELECT * FROM orders FOR UPDATE', false],
  ['SELECT place_order() FROM orders', true],
  ['UPDATE orders SET total = 1', true],
  ['WITH old AS (SELECT 1) DELETE FROM orders', true],
  ['SELECT 1; DELETE FROM orders', true],
])('on a table with a trigger, %s reaches code: %s', async (text, reachesCode) => {
  const { watch } = watching([{ name: 'orders', kind: 'TRIGGER' }])

  expect(await watch.reachesCode(analyse(text, new Set()))).toBe(reachesCode)
})

test('a view that takes the name of a table with a trigger is new code', async () => {
  const objects = [{ name: 'orders', kind: 'TRIGGER' }]
  const { watch, clock, onNewCode } = watching(objects)
  const read = analyse('SELECT * FROM orders', new Set())
  expect(await watch.reachesCode(read)).toBe(false)

  objects[0] = { name: 'orders', kind: 'VIEW' }
  await clock.advance(60_000)

  expect(await watch.reachesCode(read)).toBe(true)
  expect(onNewCode).toHaveBeenCalledOnce()
})
