import { BACK, type ErrorFields, FRONT, HEADER_BYTES } from './types.ts'

export const TEXT_TYPE = 25

/** The UTF-8 bytes of ordinary text, one in each character. */
export const wireText = (text: string): string => Buffer.from(text).toString('latin1')

export const int16 = (value: number): string => String.fromCharCode((value >> 8) & 255, value & 255)
export const int32 = (value: number): string => int16(value >> 16) + int16(value)

/** A message of the parts as they are: a string gets no final zero. */
export function message(type: number, ...parts: readonly (string | Buffer)[]): Buffer {
  let at = HEADER_BYTES
  const bytes = Buffer.allocUnsafe(parts.reduce((sum, part) => sum + part.length, at))
  bytes[0] = type
  bytes.writeInt32BE(bytes.length - 1, 1)
  for (const part of parts) at += typeof part === 'string' ? bytes.write(part, at, 'latin1') : part.copy(bytes, at)
  return bytes
}

/** For bytes that are kept for long. A slice would keep its whole chunk in memory. */
export function ownCopy(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length)
  bytes.copy(copy)
  return copy
}

const valueList = (values: readonly (string | null)[]) =>
  int16(values.length) + values.map(value => (value === null ? int32(-1) : int32(value.length) + value)).join('')

export const SYNC = message(FRONT.sync)
export const FLUSH = message(FRONT.flush)
export const TERMINATE = message(FRONT.terminate)

export const query = (text: string) => message(FRONT.query, text, '\0')
export const parse = (name: string, text: string) => message(FRONT.parse, `${name}\0`, text, '\0', int16(0))
/** Values and results are text. */
export const bind = (portal: string, name: string, values: readonly (string | null)[] = []) =>
  message(FRONT.bind, `${portal}\0${name}\0`, int16(0), valueList(values), int16(0))
export const execute = (portal: string) => message(FRONT.execute, `${portal}\0`, int32(0))
export const describe = (kind: 'S' | 'P', name: string) => message(FRONT.describe, `${kind}${name}\0`)
export const close = (kind: 'S' | 'P', name: string) => message(FRONT.close, `${kind}${name}\0`)

export const authentication = (kind: number, data: string | Buffer = '') => message(BACK.authentication, int32(kind), data)
export const backendKey = (key: Buffer) => message(BACK.backendKey, key)
export const commandComplete = (tag: string) => message(BACK.commandComplete, `${tag}\0`)
export const readyForQuery = (status: number) => message(BACK.readyForQuery, String.fromCharCode(status))
export const parameterStatus = (name: string, value: string) => message(BACK.parameterStatus, `${name}\0${value}\0`)
export const dataRow = (values: readonly (string | null)[]) => message(BACK.dataRow, valueList(values))

/** Columns of the type `text` that belong to no table. */
export function rowDescription(names: readonly string[]): Buffer {
  const column = int32(0) + int16(0) + int32(TEXT_TYPE) + int16(-1) + int32(-1) + int16(0)
  return message(BACK.rowDescription, int16(names.length), ...names.map(name => `${name}\0${column}`))
}

/** With the severity WARNING, it is a NoticeResponse. */
export function errorResponse({ severity, code, message: text, hint }: ErrorFields): Buffer {
  const fields = [`S${severity}`, `V${severity}`, `C${code}`, `M${text}`, ...(hint === undefined ? [] : [`H${hint}`])]
  return message(
    severity === 'WARNING' ? BACK.notice : BACK.error,
    ...fields.map(field => `${field.replaceAll('\0', ' ')}\0`),
    '\0',
  )
}
