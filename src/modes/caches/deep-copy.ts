/**
 * Copies the values that drivers and ORMs return. `structuredClone` would turn an entity into a plain object and a `Buffer` into
 * a `Uint8Array`, and it throws for Prisma's `Decimal`.
 */
import { EventEmitter } from 'node:events'
import { types } from 'node:util'

/** Limits the time that a copy takes, and the memory of a cached value. */
const MAX_OBJECTS = 10_000

/** In a class's source: a private field, a compiler's replacement for one, or a built-in class with internal slots. */
const HIDDEN_STATE = /\.#[\w$]|private_?field|__private|\[native code\]/i

const hidesState = new WeakMap<object, boolean>()

/**
 * Returns a copy that shares only prototypes and functions with `value`. Throws if the value is too large, or has an object
 * whose state cannot be copied.
 */
export function deepCopy<T>(value: T, copies = new Map<object, object>()): T {
  if (typeof value !== 'object' || value === null) return value
  if (copies.has(value)) return copies.get(value) as T
  if (copies.size >= MAX_OBJECTS) throw new RangeError(`it has more than ${MAX_OBJECTS} objects`)

  if (types.isDate(value)) return new Date(value) as T
  if (Buffer.isBuffer(value)) return Buffer.from(value) as T
  if (types.isTypedArray(value)) return value.slice() as T

  const copy: object = Object.setPrototypeOf(emptyLike(value), Object.getPrototypeOf(value))
  copies.set(value, copy)
  fill(copy, value, part => deepCopy(part, copies))
  return copy as T
}

function emptyLike(value: object): object {
  if (Array.isArray(value)) return []
  if (types.isMap(value)) return new Map()
  if (types.isSet(value)) return new Set()

  const prototype = Object.getPrototypeOf(value)
  // An emitter is a live resource, such as the connection of an ORM's model.
  const isLive = value instanceof EventEmitter || (types.isProxy(value) && !isPlain(prototype))
  if (isLive || hasHiddenState(prototype)) throw new TypeError(`an instance of ${value.constructor?.name} cannot be copied`)
  return {}
}

function fill(copy: object, original: object, copyOf: (part: unknown) => unknown): void {
  if (types.isMap(original) && types.isMap(copy)) for (const [key, item] of original) copy.set(copyOf(key), copyOf(item))
  if (types.isSet(original) && types.isSet(copy)) for (const item of original) copy.add(copyOf(item))

  for (const key of Reflect.ownKeys(original)) {
    if (key === 'length' && Array.isArray(original)) continue

    // An assignment would run the class's setters, and treat the key `__proto__` of parsed JSON as a prototype.
    const enumerable = Object.prototype.propertyIsEnumerable.call(original, key)
    const value = copyOf(Reflect.get(original, key))
    Object.defineProperty(copy, key, { value, enumerable, writable: true, configurable: true })
  }
}

/** Also true for the `Object.prototype` of another realm, such as Jest's. */
function isPlain(prototype: object | null): boolean {
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** Reflection cannot list private fields, and the methods of a copy without them would throw. */
function hasHiddenState(prototype: object): boolean {
  if (isPlain(prototype)) return false

  if (!hidesState.has(prototype)) {
    const type: unknown = Object.getOwnPropertyDescriptor(prototype, 'constructor')?.value
    const source = typeof type === 'function' ? Function.prototype.toString.call(type) : ''
    hidesState.set(prototype, HIDDEN_STATE.test(source) || hasHiddenState(Object.getPrototypeOf(prototype)))
  }
  return hidesState.get(prototype) === true
}
