/** The entry point `tidemark/knex`. */
import { attachOnce } from '../attach/attach-once.ts'
import type { AttachedDatabase, AttachOptions } from '../attach/contract/options.ts'
import type { OrmEngine } from '../attach/contract/orm-engine.ts'
import { loadEngine } from '../attach/engines/load-engine.ts'
import { refuseSetUpPatches } from '../attach/hooks/ignored-hooks.ts'
import { type Opening, openAttachments } from '../attach/open-attachments.ts'
import { type Checked, instancesOf, type Named, prepareEach } from '../attach/readers/instances.ts'
import { warnOfReplication } from '../attach/warn-of-replication.ts'
import { attachClient, type Takeover } from './attach-client.ts'
import { bindBluebird } from './bind-bluebird.ts'
import { checkKnex } from './check-knex.ts'
import type { KnexClient, TarnPool } from './internals.ts'
import { ignoredPatchesOf } from './knex-hooks.ts'
import { knexSettings } from './knex-settings.ts'
import { followLucid, isLucid, knexOf, type Lucid } from './lucid.ts'
import { sampleTimeout } from './sample-timeout.ts'

export type { AttachedDatabase, AttachOptions }

/**
 * Routes the queries of a Knex instance through Tidemark, and resolves to Tidemark's database object. For Knex 2.4 to
 * 3.3, with the client `pg` or `mysql2`.
 *
 * ```ts
 * import knex from 'knex'
 * import { attach } from 'tidemark/knex'
 *
 * const orm = knex({ client: 'pg', connection: 'postgres://app@db-1/app' })
 * const db = await attach(orm, { replicas: ['postgres://app@db-2/app'] })
 * ```
 *
 * The primary, the driver's options, the pool's limits, `searchPath`, `afterCreate` and the pool's listeners come from Knex.
 * `orm.destroy()` closes the database, and `orm.initialize()` reopens it. In AdonisJS, pass Lucid's `db` service as `orm`.
 * If Bluebird is loaded, the first session turns on its `asyncHooks`.
 *
 * If the application has a second Knex for a replica, pass that instead of the address. Both then keep their routing, and the
 * database closes with the last of them:
 *
 * ```ts
 * import knex from 'knex'
 * import { attach } from 'tidemark/knex'
 *
 * const writer = knex({ client: 'pg', connection: 'postgres://app@db-1/app' })
 * const reader = knex({ client: 'pg', connection: 'postgres://app@db-2/app' })
 * const db = await attach(writer, { readers: [reader], guarantee: 'read-your-writes', secret: process.env.TIDEMARK_SECRET })
 * ```
 *
 * Rejects with `ConfigurationError` for an unsupported version or setting, and wherever `tidemark()` does. Knex uses its
 * own pool until the promise resolves, and keeps it if the promise rejects.
 */
export async function attach<Database extends AsyncDisposable = AttachedDatabase>(
  orm: { readonly client: unknown } | { readonly manager: unknown },
  options: AttachOptions,
): Promise<Database> {
  const instances = instancesOf(orm, options, checkInstance)

  return attachOnce(instances, options, async () => {
    const writer = instances[0]!
    const engine = await loadEngine(writer.engine, writer.client.driver)
    const openings = await prepareEach(instances, instance => prepare(instance, engine))
    const attachments = await openAttachments(engine, openings, options)

    for (const [index, { orm, client, pool, timeout }] of openings.entries()) {
      const takeover = { attachment: attachments[index]!, engine, timeout }
      attachClient(client, pool, takeover)
      if (isLucid(orm)) followLucid(orm, () => attachSuccessor(orm, client, takeover))
    }

    attachments[0]!.db.partsForAdapter().bluebird.bind = bindBluebird
    if (instances.length > 1) warnOfReplication('Knex', attachments[0]!, options)
    return attachments
  })
}

interface Instance extends Checked {
  readonly orm: unknown
  readonly client: KnexClient
  readonly pool: TarnPool
}

function checkInstance(orm: unknown, place: string): Instance {
  const { client, pool } = checkKnex(isLucid(orm) ? knexOf(orm) : orm, place)
  return { orm, client, pool, key: pool, engine: client.driverName === 'pg' ? 'postgres' : 'mysql' }
}

async function prepare(instance: Instance & Named, engine: OrmEngine): Promise<Instance & Opening & Pick<Takeover, 'timeout'>> {
  const { client, pool } = instance
  refuseSetUpPatches(ignoredPatchesOf(client, pool))

  return {
    ...instance,
    settings: await knexSettings(client, client.config, pool, engine),
    timeout: await sampleTimeout(client, pool),
    async onFirstConnection(connection) {
      // MySQL's check also interprets a configured version.
      if (client.driverName === 'pg') client.version ||= await client.checkVersion?.(connection)
      else await client.checkVersion?.(connection)
    },
    isOrmClosed: () => pool.destroyed,
  }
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
