import { EventEmitter } from 'node:events'
import { DataTypes, Sequelize } from 'sequelize'
import { expect, test } from 'vitest'
import { deepCopy } from './deep-copy.ts'

class Album {
  photos = [{ album: this }]
}

class Money {
  readonly #cents = 1
  get cents() {
    return this.#cents
  }
}

test("a copy has the drivers' types, and shares none of them", () => {
  const row = { at: new Date(1), data: Buffer.from('a'), bytes: new Uint8Array(1), list: [1n, null], map: new Map([[1, {}]]) }
  const copy = deepCopy(row)

  expect(copy).toStrictEqual(row)
  for (const [name, value] of Object.entries(row)) expect(copy[name], name).not.toBe(value)
})

test('an entity keeps its class and its cycles', () => {
  const copy = deepCopy(new Album())

  expect(copy).toBeInstanceOf(Album)
  expect(copy.photos[0].album).toBe(copy)
})

test('a Sequelize model works independently of its original', () => {
  const photo = new Sequelize({ dialect: 'postgres' }).define('photo', { caption: DataTypes.TEXT }).build({ caption: 'old' })
  const copy = deepCopy(photo).set('caption', 'new')

  expect([photo.toJSON().caption, copy.toJSON().caption]).toEqual(['old', 'new'])
})

test('the key __proto__ of parsed JSON stays a key', () => {
  const json = '{"__proto__":{"isAdmin":true}}'

  expect(JSON.stringify(deepCopy(JSON.parse(json)))).toBe(json)
})

test.each([
  ['private fields', new Money()],
  ['inherited private fields', new (class extends Money {})()],
  ['internal slots', Promise.resolve()],
  ['listeners', new EventEmitter()],
  ['a proxy', new Proxy(new Album(), {})],
])('an instance with %s is refused', (_name, part) => {
  expect(() => deepCopy({ part })).toThrow('cannot be copied')
})

test('a huge value is refused', () => {
  expect(() => deepCopy(Array.from({ length: 10_000 }, () => ({})))).toThrow('more than 10000 objects')
})
