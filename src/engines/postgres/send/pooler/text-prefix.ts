/** Statements of Tidemark's that go in front of the application's text, in the same simple query. */
import type pg from 'pg'
import { type QueryInput, statementText } from '../../driver/driver.ts'
import type { Reply } from '../../driver/steps.ts'
import { withSettings } from '../../driver/with-settings.ts'

const prefixOf = (commands: readonly string[]): string => `${commands.join('; ')}; `

/** Only a simple query may hold several statements, so the options that ask for the extended protocol are removed. */
export function withPrefix(input: QueryInput, commands: readonly string[]): QueryInput {
  const text = prefixOf(commands) + statementText(input)
  return withSettings(input, { text, name: undefined, rows: undefined, queryMode: undefined })
}

/** Makes the results and an error's position those of the application's own text. */
export function hidePrefix(reply: Reply, commands: readonly string[]): void {
  if (Array.isArray(reply.result)) {
    const results = reply.result.slice(commands.length)
    reply.result = results.length === 1 ? results[0] : results
  }

  const error = reply.error as pg.DatabaseError | undefined
  if (error?.position !== undefined) error.position = String(Number(error.position) - [...prefixOf(commands)].length)
}
