/**
 * The drivers serialize a statement's values during `client.query()`, so a loop may reuse one Date, Buffer or array. Tidemark
 * often sends later: after the client's earlier statements, a connection or a catalog lookup, or again on the primary.
 *
 * Predicting all those waits would be fragile. Instead, each engine starts the statement, and checks before its call returns
 * whether the driver already has the values for good. If not, it replaces them with this copy.
 *
 * The driver must not be able to tell the copy from the original. A class or a serializer may keep state where no copy can reach
 * it, such as in a WeakMap. So only built-in data is copied, and the application's serializers always run on its own objects.
 * A value with any other object in it is serialized during the call instead: see each engine's `serialize-values.ts`. Built-in data
 * is not, because tracers and wrappers of the driver should get it in the form that the application gave.
 */
import { types } from 'node:util'

type Serializers = Partial<Record<'toJSON' | 'toPostgres' | 'toSqlString' | 'toString', unknown>>

interface Walk {
  readonly parents: object[]
  isShared: boolean
}

/**
 * Copies arrays, Dates, bytes, Sets, Maps and plain objects, and shares all other objects. If it has shared one, it returns what
 * `ifShared` makes of the copy. Never throws by itself.
 */
export function copyValues<V>(values: V, ifShared = (copy: V): V => copy): V {
  const walk: Walk = { parents: [], isShared: false }
  let copy: V
  try {
    copy = copyOf(values, walk) as V
  } catch {
    // A value that contains itself, or a getter that throws. The driver reports that.
    return ifShared(values)
  }
  return walk.isShared ? ifShared(copy) : copy
}

export function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function copyOf(value: unknown, walk: Walk): unknown {
  if (!isObject(value)) return value
  if (walk.parents.includes(value)) throw new TypeError('the value contains itself')

  const prototype: object | null = Object.getPrototypeOf(value)
  if (hasOwnSerializer(value, prototype)) {
    walk.isShared = true
    return value
  }

  walk.parents.push(value)
  const depth = prototype === Object.prototype ? 1 : lengthOfChain(prototype)
  const copy = depth <= 1 ? copyOfPlain(value, prototype, walk) : copyOfBuiltIn(value, depth, walk)
  walk.parents.pop()
  if (copy === value) walk.isShared = true
  return copy
}

function copyOfPlain(value: object, prototype: object | null, walk: Walk): object {
  // A spread would lose the internal mark of `JSON.rawJSON()`, and mysql2's named values that are not enumerable.
  if (prototype === null && 'rawJSON' in value) return value
  if (walk.parents.length === 1 && Object.getOwnPropertyNames(value).length > Object.keys(value).length) return value

  const copy: Record<string, unknown> = { ...value }
  for (const key in copy) if (isObject(copy[key])) copy[key] = copyOf(copy[key], walk)
  return prototype === Object.prototype ? copy : Object.setPrototypeOf(copy, prototype)
}

/** A subclass has a longer prototype chain than its built-in class. Unlike `instanceof`, that also holds in Jest's realm. */
function copyOfBuiltIn(value: object, depth: number, walk: Walk): object {
  if (depth === 4 && Buffer.isBuffer(value)) return Buffer.from(value)
  if (depth === 3 && types.isTypedArray(value)) return value.slice()
  if (depth > 2) return value

  if (Array.isArray(value)) return value.map(item => copyOf(item, walk))
  if (types.isDate(value) && Object.keys(value).length === 0) return new Date(value)
  if (types.isDataView(value)) return new DataView(value.buffer.slice(value.byteOffset, value.byteOffset + value.byteLength))
  if (types.isSet(value)) return new Set(copyOf([...value], walk) as [])
  return types.isMap(value) ? new Map(copyOf([...value], walk) as []) : value
}

/** A loop over the names would be several times slower, and this runs for each object of a large document. */
function hasOwnSerializer(value: Serializers, prototype: Serializers | null): boolean {
  if (value.toPostgres || value.toSqlString) return true
  return value.toJSON !== prototype?.toJSON || value.toString !== prototype?.toString
}

function lengthOfChain(prototype: object | null): number {
  return prototype === null ? 0 : lengthOfChain(Object.getPrototypeOf(prototype)) + 1
}
