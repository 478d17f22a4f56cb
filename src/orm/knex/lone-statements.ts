import type { Attachment } from '../attach/attachment.ts'
import type { KnexRunner } from './internals.ts'

/** A raw statement outside a transaction gets a connection of its own, like one of `pool.query()` (`sql/send/lone-state.ts`). */
export function refuseLoneState(runner: KnexRunner, attachment: Attachment): void {
  if (!isLoneText(runner)) return

  const { query } = runner
  // V8 allocates a function that is assigned straight to a property in the old generation, where it would keep the values alive.
  const watched: KnexRunner['query'] = statement => attachment.sendLone(statement.sql, () => query.call(runner, statement))
  runner.query = watched
}

/** An application that replaces `releaseConnection` may keep the connection. */
function isLoneText({ client, builder }: KnexRunner): boolean {
  if (client.transacting || !builder || builder._connection) return false

  const isRaw = builder.isRawInstance || (builder._sequence?.length === 1 && builder._sequence[0]?.method === 'raw')
  return isRaw === true && !Object.hasOwn(client, 'releaseConnection')
}
