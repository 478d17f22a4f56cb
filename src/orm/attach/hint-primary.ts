import { copyInstance } from '../../core/support/copy-instance.ts'
import type { Connection } from './contract/orm-engine.ts'

const HINT = '/* tidemark: primary */ '

/**
 * Sends the connection's statements to the primary, until the returned function is called. The hint is added below
 * the ORM, which logs statements and recognizes some by their first words.
 */
export function hintPrimary(connection: Connection, isWanted = (_text: string) => true): () => void {
  let isOn = true
  const hinted = (text: string) => (isOn && isWanted(text) ? HINT + text : text)
  const restoreQuery = patch(connection, 'query', hinted)
  const restoreExecute = connection.execute && patch(connection, 'execute', hinted)

  return () => {
    isOn = false
    restoreQuery()
    restoreExecute?.()
  }
}

/** Returns a function that restores the method, unless that would remove a later patch of another library. */
function patch(connection: Connection, name: 'query' | 'execute', hinted: (text: string) => string): () => void {
  const method = connection[name]!
  const patched = (input: unknown, ...others: unknown[]) => method.call(connection, withHint(input, hinted), ...others)
  connection[name] = patched

  return () => {
    if (connection[name] === patched) connection[name] = method
  }
}

function withHint(input: unknown, hinted: (text: string) => string): unknown {
  if (typeof input === 'string') return hinted(input)
  if (typeof input !== 'object' || input === null) return input

  // A cursor or a stream of pg must remain the caller's object.
  if ('submit' in input) {
    const cursor = Reflect.get(input, 'cursor') ?? input
    if (typeof cursor.text === 'string') cursor.text = hinted(cursor.text)
    return input
  }

  // A tagged template has both texts: mysql2 reads `sql`, and pg reads `text`.
  const changes: Record<string, unknown> = {}
  for (const name of ['sql', 'text']) {
    const text: unknown = Reflect.get(input, name)
    const changed = typeof text === 'string' ? hinted(text) : text
    if (changed !== text) changes[name] = changed
  }
  if (Object.keys(changes).length === 0) return input

  // pg refuses a second text under one statement name.
  return copyInstance(input, { ...changes, values: Reflect.get(input, 'values'), name: undefined })
}
