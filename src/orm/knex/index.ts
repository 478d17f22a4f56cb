/** The entry point `tidemark/knex`. */
import { attachOnce } from '../attach/attach-once.js'
import { Attachment } from '../attach/attachment.js'
import { loadEngine } from '../attach/load-engine.js'
import type { AttachedDatabase, AttachOptions } from '../attach/options.js'
import type { Connection } from '../attach/orm-engine.js'
import { attachClient, type Takeover } from './attach-client.js'
import { bindBluebird } from './bind-bluebird.js'
import { checkKnex } from './check-knex.js'
import type { KnexClient } from './internals.js'
import { knexSettings } from './knex-settings.js'
import { followLucid, isLucid, knexOf, type Lucid } from './lucid.js'
import { sampleTimeout } from './sample-timeout.js'

export type { AttachedDatabase, AttachOptions }

/**
 * Routes the queries of a Knex instance through Tidemark, and resolves to the database for the middleware. For Knex 2.4 to
 * 3.3, with the client `pg` or `mysql2`.
 *
 * ```ts
 * import knex from 'knex'
 * import { attach } from 'tidemark/knex'
 *
 * const orm = knex({ client: 'pg', connection: 'postgres://app@db-1/app' })
 * const db = await attach(orm, { replicas: ['postgres://app@db-2/app'], secret: process.env.TIDEMARK_SECRET })
 * ```
 *
 * The primary, the driver's options, the pool's limits, `searchPath`, `afterCreate` and the pool's listeners come from Knex.
 * `orm.destroy()` closes the database, and `orm.initialize()` reopens it. In AdonisJS, pass Lucid's `db` service as `orm`.
 * If Bluebird is loaded, the first session turns on its `asyncHooks`.
 *
 * Rejects with `ConfigurationError` for an unsupported version or setting, and wherever `tidemark()` does. Knex uses its
 * own pool until the promise resolves, and keeps it if the promise rejects.
 */
export async function attach<Database extends AsyncDisposable = AttachedDatabase>(
  orm: { readonly client: unknown } | { readonly manager: unknown },
  options: AttachOptions,
): Promise<Database> {
  const { client, pool } = checkKnex(isLucid(orm) ? knexOf(orm) : orm)

  return attachOnce(pool, options, async () => {
    const engine = await loadEngine(client.driverName === 'pg' ? 'postgres' : 'mysql', client.driver)
    const settings = await knexSettings(client, client.config, pool, engine)
    const timeout = await sampleTimeout(client, pool)

    const onFirstConnection = async (connection: Connection) => {
      // MySQL's check also interprets a configured version.
      if (client.driverName === 'pg') client.version ||= await client.checkVersion?.(connection)
      else await client.checkVersion?.(connection)
    }
    const isOrmClosed = () => pool.destroyed
    const attachment = await Attachment.open({ engine, settings, options, onFirstConnection, isOrmClosed })

    const takeover = { attachment, engine, timeout }
    attachClient(client, pool, takeover)
    if (isLucid(orm)) followLucid(orm, () => attachSuccessor(orm, client, takeover))
    attachment.db.partsForAdapter().bluebird.bind = bindBluebird
    return attachment
  })
}

/** For a Knex that replaces the `first` one. Its settings may differ, because Lucid's `patch()` replaces them. */
function attachSuccessor(lucid: Lucid, first: KnexClient, takeover: Takeover): void {
  const { attachment, engine } = takeover
  try {
    const { client, pool } = checkKnex(knexOf(lucid))
    client.version ??= first.version

    attachClient(client, pool, takeover)
    attachment.reopen(() => knexSettings(client, client.config, pool, engine), { isChanged: true }).catch(() => {})
  } catch (error) {
    attachment.log.warn(`Lucid uses its own pool and no replica after it has reconnected: ${(error as Error).message}`)
  }
}
