import { expect, test } from 'vitest'
import { copyValues } from './copy-values.js'

test('a copy keeps every kind of value as it was', () => {
  class Point {
    x = 1
    toPostgres = (): string => 'point'
  }
  const create = () => ({
    date: new Date(1),
    bytes: Buffer.from([1]),
    numbers: new Uint16Array([1]),
    view: new DataView(new Uint8Array([0, 1]).buffer, 1),
    rows: [[1]],
    set: new Set([1]),
    map: new Map([['a', { n: 1 }]]),
    point: new Point(),
  })
  const values = create()

  const copy = copyValues(values)
  values.date.setTime(2)
  values.bytes[0] = values.numbers[0] = values.rows[0]![0] = values.map.get('a')!.n = values.point.x = 2
  values.view.setUint8(0, 2)
  values.set.add(2)

  expect(copy).toMatchObject({ ...create(), view: {}, point: { x: 1 } })
  expect(copy.view.getUint8(0)).toBe(1)
  expect(copy.point).toBeInstanceOf(Point)
})

test('a bulk insert has no size limit', () => {
  const rows = Array.from({ length: 20_000 }, () => ({ n: 1 }))

  const copy = copyValues(rows)
  rows.at(-1)!.n = 2

  expect(copy.at(-1)).toEqual({ n: 1 })
})

test('an object with hidden state stays shared, and its neighbours are copied', () => {
  class Private {
    #n = 1
    toJSON(): number {
      return this.#n
    }
  }
  const slots = new WeakMap<object, number>()
  class Slotted {
    constructor() {
      slots.set(this, 2)
    }
    toJSON(): number | undefined {
      return slots.get(this)
    }
  }
  class ZonedDate extends Date {
    override toJSON(): string {
      return 'zoned'
    }
  }
  const list = [3]

  const copy = copyValues([new Private(), new Slotted(), new ZonedDate(), list])
  list.push(4)

  expect(JSON.stringify(copy)).toBe('[1,2,"zoned",[3]]')
})

test('values that no driver can send are left for the driver to refuse', () => {
  const circle: unknown[] = []
  circle.push(circle)

  expect(copyValues(circle)).toBe(circle)
})
