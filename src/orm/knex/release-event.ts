/**
 * Listeners of `release` clean the connection for its next user, as with DISCARD ALL. After a routed read, the client has no
 * connection to clean. Their statements would queue for one of the primary, and since nobody awaits them, that queue would grow
 * with each read until writes starve. So they are skipped. The listeners are still called, because they may count.
 */
import { EventEmitter } from 'node:events'
import { nextTick } from '../../core/time/timers.ts'
import { SENDING_METHODS } from '../../engines/sql/connections/statement-watch.ts'
import type { Attachment } from '../attach/attachment.ts'
import { startListeners } from './call-listeners.ts'
import type { KnexClient, KnexConnection } from './internals.ts'

const SUBJECT = "a listener of release on Knex's pool"
const SKIPPED =
  `after attach(), the statements of ${SUBJECT} are skipped when the client holds no connection to the primary, as after ` +
  'a read on a replica. If they only clean up, remove them: Tidemark resets connections itself'

export function emitRelease(client: KnexClient, connection: KnexConnection, attachment: Attachment): void {
  if (!client.pool?.emitter.listenerCount('release')) return

  const skip = (...args: unknown[]) => {
    attachment.log.once({ kind: 'ignored-hook', subject: SUBJECT }, SKIPPED)
    return answerEmpty(client, args.at(-1))
  }

  const skipped = attachment.isOnPrimary(connection) ? [] : SENDING_METHODS.filter(name => name in connection)
  const originals = Object.fromEntries(skipped.map(name => [name, Reflect.get(connection, name)]))
  for (const name of skipped) Reflect.set(connection, name, skip)

  const calls = client.pool.emitter.listeners('release').map(listener => () => listener(connection))
  startListeners({ client, event: 'release', connection, calls })
  Object.assign(connection, originals)
}

/** Answers in the driver's way. An error could end the process, because few listeners handle one. */
function answerEmpty({ driverName }: KnexClient, callback: unknown): unknown {
  const isMysql = driverName === 'mysql2'
  const result = isMysql ? [] : { rows: [], fields: [], rowCount: null }
  if (typeof callback === 'function') nextTick(callback, null, result)
  if (!isMysql) return Promise.resolve(result)

  const query = new EventEmitter()
  nextTick(() => query.emit('end'))
  return query
}
