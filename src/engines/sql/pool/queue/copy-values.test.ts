import { runInNewContext } from 'node:vm'
import { expect, test } from 'vitest'
import { copyValues } from './copy-values.ts'

test('a copy of built-in data does not change with the original', () => {
  const create = () => ({
    date: new Date(1),
    bytes: Buffer.from([1]),
    numbers: new Uint16Array([1]),
    view: new DataView(new Uint8Array([0, 1]).buffer, 1),
    rows: [[1]],
    set: new Set([1]),
    map: new Map([['a', { n: 1 }]]),
    bare: Object.assign(Object.create(null), { n: 1 }),
    frozen: Object.freeze({ list: [1] }),
    parsed: JSON.parse('{ "__proto__": { "n": 1 } }'),
  })
  const values = create()

  const copy = copyValues(values)
  values.date.setTime(2)
  values.bytes[0] = values.numbers[0] = values.rows[0]![0] = values.map.get('a')!.n = 2
  values.bare.n = values.frozen.list[0] = Reflect.get(values.parsed, '__proto__').n = 2
  values.view.setUint8(0, 2)
  values.set.add(2)

  expect({ ...copy, view: copy.view.getUint8(0) }).toStrictEqual({ ...create(), view: 1 })
  expect(Object.getPrototypeOf(copy.bare)).toBe(null)
})

test("data of another realm, such as Jest's, is copied too", () => {
  const rows = runInNewContext('[{ day: new Date(1) }]')

  const copy = copyValues(rows)
  rows[0].day.setTime(2)

  expect(copy[0].day.getTime()).toBe(1)
})

test('a bulk insert has no size limit', () => {
  const rows = Array.from({ length: 20_000 }, () => ({ n: 1 }))

  const copy = copyValues(rows)
  rows.at(-1)!.n = 2

  expect(copy.at(-1)).toEqual({ n: 1 })
})

test.each(
  Object.entries({
    'an instance of a class': new (class {
      n = 1
    })(),
    'a subclass of Date': new (class extends Date {})(),
    'a subclass of Array': new (class extends Array {})(),
    'a subclass of Uint8Array': new (class extends Uint8Array {})(1),
    'a plain object with toPostgres': { toPostgres: () => 1 },
    'a proxy that supplies toJSON': new Proxy(
      {},
      { get: (target, key) => (key === 'toJSON' ? () => 1 : Reflect.get(target, key)) },
    ),
    'an array with toJSON': Object.assign([1], { toJSON: () => 1 }),
    'a Date with a method of its own': Object.assign(new Date(), { toISOString: () => 'today' }),
    'an object with a hidden toJSON': Object.defineProperty({}, 'toJSON', { value: () => 1 }),
  }),
)('%s stays shared, and its neighbours are copied', (_kind, value) => {
  const list = [3]

  const copy = copyValues({ value, list })

  expect(copy.value).toBe(value)
  expect(copy.list).not.toBe(list)
})

test('named values that are not enumerable still reach the driver', () => {
  const named: { id?: number } = Object.defineProperty({}, 'id', { value: 1 })

  expect(copyValues(named).id).toBe(1)
})

test('a value that contains itself is read once, and left for the driver to refuse', () => {
  let reads = 0
  const circle = {
    get self(): unknown {
      reads++
      return circle
    },
  }

  expect(copyValues(circle)).toBe(circle)
  expect(reads).toBe(1)
})
