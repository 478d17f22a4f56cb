/**
 * A raw statement outside a transaction gets a connection of its own, so its state would be lost (`sql/send/lone-state.ts`).
 * An application can rewrite such a statement, but not the ones that a library sends on its behalf. Those are never refused.
 */
import { loadedModules } from '../../core/support/loaded-modules.js'
import type { Attachment } from '../attach/attachment.js'
import type { KnexClient, KnexConnection, KnexRunner } from './internals.js'

/** The schema tools of MikroORM 6 and Strapi send these around their DDL, and must work on whichever connections Knex lends. */
const OF_SCHEMA_TOOLS =
  /^(?:set (?:names \S+|foreign_key_checks = 0|session_replication_role = '\w+'|session sql_require_primary_key = 0);\s*)+$/
const SCHEMA_TOOLS = /[\\/]@(?:mikro-orm[\\/]knex|strapi[\\/]database)[\\/]/

/** Lucid's migrator sends these before and after its migrations, and fails unless the second finds the lock. */
const LUCID_LOCK = /^SELECT (?:PG_TRY_ADVISORY_LOCK|GET_LOCK)\(.*\) as lock_status;$/
const LUCID_UNLOCK = /^SELECT (?:PG_ADVISORY_UNLOCK|RELEASE_LOCK)\(.*\) as lock_status;$/

/** `pg` has the rows in a field, and `mysql2` in the first element. */
interface LockResult {
  readonly rows?: readonly { readonly lock_status: unknown }[]
  readonly 0?: LockResult['rows']
}

export class LoneStatements {
  /** The connection that has Lucid's lock. Only {@link releaseLock} may release it, because a reset would end the lock. */
  locked: KnexConnection | undefined
  readonly #attachment: Attachment

  constructor(attachment: Attachment) {
    this.#attachment = attachment
  }

  /** Call it for each new runner. */
  watch(runner: KnexRunner): void {
    const text = loneTextOf(runner)
    if (text === undefined) return

    const { client, builder, query } = runner
    const unlocks = this.locked !== undefined && LUCID_UNLOCK.test(text)
    if (unlocks && builder) builder._connection = this.locked

    const watched: KnexRunner['query'] = statement => {
      const send = () => query.call(runner, statement)
      if (unlocks) return send().finally(() => this.releaseLock(client))
      // With one connection, the migrations would wait for the one that has the lock.
      if (LUCID_LOCK.test(text) && client.pool?.max !== 1) return this.#keepLock(runner, send())

      const refusal = isOfSchemaTool(text) ? undefined : this.#attachment.loneRefusal(statement.sql)
      return refusal === undefined ? send() : Promise.reject(refusal)
    }
    runner.query = watched
  }

  /** Knex's `destroy()` must call it, because that waits for all connections. */
  async releaseLock(client: KnexClient): Promise<void> {
    const connection = this.locked
    this.locked = undefined
    if (connection !== undefined) await client.releaseConnection(connection)
  }

  async #keepLock(runner: KnexRunner, locking: Promise<unknown>): Promise<unknown> {
    const result = (await locking) as LockResult
    if (Number((result.rows ?? result[0])?.[0]?.lock_status) === 1) this.locked ??= runner.connection
    return result
  }
}

/** `undefined` for any other work of a runner. An application that replaces `releaseConnection` may keep the connection. */
function loneTextOf(runner: KnexRunner): string | undefined {
  const { client, builder } = runner
  if (client.transacting || !builder || (builder._connection && !isRunByLucid(runner))) return undefined

  const step = builder._sequence?.length === 1 ? builder._sequence[0] : undefined
  const text = builder.isRawInstance ? builder.sql : step?.method === 'raw' ? step.args[0] : undefined
  return typeof text === 'string' && !Object.hasOwn(client, 'releaseConnection') ? text : undefined
}

/** Lucid checks out a connection for each of its queries itself, and listens to that query for its reports. */
function isRunByLucid({ client, builder }: KnexRunner): boolean {
  return client.getRuntimeConnectionSettings !== undefined && Boolean(builder?.listenerCount?.('query'))
}

function isOfSchemaTool(text: string): boolean {
  return OF_SCHEMA_TOOLS.test(text) && Object.keys(loadedModules()).some(path => SCHEMA_TOOLS.test(path))
}
