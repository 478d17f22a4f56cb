import type { Connection } from '../attach/orm-engine.js'

const HINT = '/* tidemark: primary */ '

/**
 * Sends the connection's statements to the primary, until the returned function is called. The hint is added below
 * Sequelize, which recognizes some statements by their first words.
 */
export function hintPrimary(connection: Connection): () => void {
  const { query, execute } = connection
  connection.query = (input, ...others) => query.call(connection, withHint(input), ...others)
  if (execute) connection.execute = (input, ...others) => execute.call(connection, withHint(input), ...others)

  return () => {
    connection.query = query
    if (execute) connection.execute = execute
  }
}

function withHint(input: unknown): unknown {
  if (typeof input === 'string') return HINT + input
  if (typeof input !== 'object' || input === null) return input

  // A cursor or a stream of pg must remain the caller's object.
  if ('submit' in input) {
    const cursor = Reflect.get(input, 'cursor') ?? input
    if (typeof cursor.text === 'string') cursor.text = HINT + cursor.text
    return input
  }
  if ('sql' in input) return { ...input, sql: HINT + input.sql }
  // pg refuses a second text under one statement name.
  return 'text' in input ? { ...input, text: HINT + input.text, name: undefined } : input
}
