/**
 * Serializes the values that cannot be copied (`copy-values.ts`) during the application's call, as mysql2 would.
 *
 * The text of a `query` depends on its connection, which may not be known yet. A text that is escaped for another SQL mode would
 * be open to injection. So the text is used only on a connection with the same rules, and any other formats the values itself.
 *
 * A wrapper of the connection's `query` may send statements of its own, or change the SQL or the values. The driver formats those too.
 */
import type { Connection } from 'mysql2'
import { haveSameItems } from '../../../core/support/same-items.ts'
import { copyValues, isObject } from '../../sql/pool/queue/copy-values.ts'
import type { Driver } from './driver.ts'

type Statement = { sql: string; values: unknown; namedPlaceholders?: boolean | undefined }
type Format = (sql: string, values: unknown, namedPlaceholders?: boolean) => string
type Formatter = { format: Format; _resolveNamedPlaceholders?(statement: Statement): void }

/** The values, the rows of a bulk insert, one row, and a list in it. The limit ends a list that contains itself. */
const MAX_LIST_DEPTH = 4

/** Runs `send`, which calls `query` of the connection. The driver and its tracers get the statement with its placeholders. */
export type WithText = <R>(connection: Connection, send: () => R) => R

/** Formats a statement in the steps of mysql2's `query`. An error is thrown when the statement is sent. */
export function formatNow(formatter: Connection, statement: Statement): WithText {
  const own = formatter as Formatter
  const rules = rulesOf(formatter, own.format)
  let text: () => string
  try {
    const positional = { ...statement }
    own._resolveNamedPlaceholders?.(positional)
    const sql = own.format(positional.sql, positional.values, positional.namedPlaceholders)
    text = () => sql
  } catch (error) {
    text = throwing(error)
  }

  return (connection, send) => {
    const sender = connection as Formatter
    const { format, _resolveNamedPlaceholders: resolve } = sender
    // Taken now, because the application's changes since its call must not count, whereas a wrapper's must.
    const forms = [partsOf(statement)]
    const isOwn = (other: Statement) => forms.some(form => haveSameItems(form, partsOf(other)))

    // The driver turns named values into a list before it formats them.
    sender._resolveNamedPlaceholders = other => {
      const hasOwnNames = !Array.isArray(other.values) && isOwn(other)
      resolve?.call(connection, other)
      if (hasOwnNames) forms.push(partsOf(other))
    }
    // A busy connection formats for both SQL modes, so the rules are compared on each call.
    sender.format = (sql, values, ...others) => {
      const hasText = isOwn({ sql, values }) && haveSameItems(rulesOf(connection, format), rules)
      return hasText ? text() : format.call(connection, sql, values, ...others)
    }

    try {
      return send()
    } finally {
      Object.assign(sender, { format, _resolveNamedPlaceholders: resolve })
    }
  }
}

/** A flat list that differs once a value, or a field of one, is replaced. It calls no getter or serializer. */
function partsOf({ sql, values }: Statement): unknown[] {
  const parts: unknown[] = [sql]
  const add = (value: unknown, depth: number) => {
    if (Array.isArray(value) && depth < MAX_LIST_DEPTH) {
      parts.push(value.length)
      for (const item of value) add(item, depth + 1)
      return
    }

    parts.push(value)
    if (!isObject(value) || ArrayBuffer.isView(value)) return
    for (const key of Object.keys(value)) parts.push(key, Object.getOwnPropertyDescriptor(value, key)?.value)
  }

  add(values, 0)
  return parts
}

function rulesOf(connection: Connection, format: Format): unknown[] {
  const { timezone, stringifyObjects, namedPlaceholders, queryFormat } = connection.config
  return [connection.escape('\\'), timezone, stringifyObjects, namedPlaceholders, queryFormat, format]
}

/** The values of an `execute`, as a list or by name. The driver tells which names the text has. */
export function convertNow(formatter: Connection, { sql, values }: Statement, driver: Driver): unknown {
  const fix = (value: unknown) => copyValues(value, shared => parameterOf(shared as object, driver))
  if (Array.isArray(values)) return Array.from(values, fix)

  const named: Record<PropertyKey, unknown> = Object.create(null)
  const reader = new Proxy(named, { get: (_, name) => (named[name] ??= fix(Reflect.get(values as object, name))) })
  try {
    ;(formatter as Formatter)._resolveNamedPlaceholders!({ sql, values: reader, namedPlaceholders: true })
    return named
  } catch {
    return values
  }
}

/** mysql2 does not export its conversion. This follows it for JSON and bytes, and leaves every other value to it. */
function parameterOf(value: object, driver: Driver): unknown {
  try {
    if (Object.prototype.toString.call(value) === '[object Date]') return value
    if (isJson(value)) {
      const text = JSON.stringify(value)
      return text === undefined ? { toJSON: () => undefined } : driver.TypedParameter.JSON(text)
    }
    return ArrayBuffer.isView(value) ? Buffer.from(new Uint8Array(value.buffer, value.byteOffset, value.byteLength)) : value
  } catch (error) {
    return { toJSON: throwing(error) }
  }
}

function isJson(value: { toJSON?: unknown }): boolean {
  if (Array.isArray(value) || value.constructor === Object || Object.getPrototypeOf(value) === null) return true
  return typeof value.toJSON === 'function' && !Buffer.isBuffer(value)
}

function throwing(error: unknown): () => never {
  return () => {
    throw error
  }
}
