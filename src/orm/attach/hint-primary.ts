import type { Connection } from './orm-engine.js'

const HINT = '/* tidemark: primary */ '

/**
 * Sends the connection's statements to the primary, until the returned function is called. The hint is added below
 * the ORM, which logs statements and recognizes some by their first words.
 */
export function hintPrimary(connection: Connection, isWanted = (_text: string) => true): () => void {
  const { query, execute } = connection
  const hinted = (text: string) => (isWanted(text) ? HINT + text : text)
  connection.query = (input, ...others) => query.call(connection, withHint(input, hinted), ...others)
  if (execute) connection.execute = (input, ...others) => execute.call(connection, withHint(input, hinted), ...others)

  return () => {
    connection.query = query
    if (execute) connection.execute = execute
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
  if ('sql' in input) return { ...input, sql: hinted(String(input.sql)) }
  if (!('text' in input)) return input

  // pg refuses a second text under one statement name.
  const text = hinted(String(input.text))
  return text === input.text ? input : { ...input, text, name: undefined }
}
