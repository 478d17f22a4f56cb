import type { OperationRecord } from './record.ts'

/** Makes text from a recorded history safe for a terminal: control characters become `\u{…}`. */
export function printable(text: string): string {
  return text.replaceAll(/\p{C}/gu, char => `\\u{${char.codePointAt(0)!.toString(16)}}`)
}

/** A value, key or name in quotes, for messages. */
export function quote(value: string | null): string {
  return value === null ? 'nothing' : printable(JSON.stringify(value))
}

export function byOperation({ id, session, end }: OperationRecord): string {
  const until = end === undefined ? '' : `, completed at ${time(end)} ms,`
  return `operation ${id} of session ${quote(session)}${until}`
}

/** Milliseconds, rounded to microseconds. */
export function time(ms: number): string {
  return String(Math.round(ms * 1_000) / 1_000)
}
