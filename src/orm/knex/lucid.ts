/**
 * AdonisJS's Lucid makes a new Knex each time that it reconnects, and never initializes the old one again. So `attach()` takes
 * Lucid's database service, and follows its connection manager.
 */
import type { DriverOptions } from '../attach/contract/orm-engine.ts'
import { cannotCarryOver, checkMembers } from '../attach/contract/refusal.ts'
import { wrapMethod } from '../attach/hooks/wrap-method.ts'
import type { KnexClient } from './internals.ts'

export interface Lucid {
  readonly primaryConnectionName: string
  readonly manager: {
    connect(name: string): void
    get(name: string): { readonly config: { readonly replicas?: unknown }; readonly connection?: { readonly client: unknown } }
  }
}

const replicasError = () =>
  cannotCarryOver("Lucid's replicas", "Give Lucid the primary's address as connection, and pass the replicas to attach().")

export function isLucid(orm: unknown): orm is Lucid {
  return typeof orm === 'object' && orm !== null && 'manager' in orm && 'primaryConnectionName' in orm
}

/** Returns the Knex of the default connection. */
export function knexOf({ manager, primaryConnectionName: name }: Lucid): unknown {
  checkMembers(manager, ['connect', 'get'], 'Lucid 21 or 22')
  manager.connect(name)

  const { config, connection } = manager.get(name)
  if (config.replicas) throw replicasError()
  return connection?.client
}

/** The options with which Lucid connects. `undefined`: the client is not Lucid's. */
export async function lucidsOptions(client: KnexClient): Promise<DriverOptions | undefined> {
  const options = await client.getRuntimeConnectionSettings?.()
  // Lucid's second Knex, for reads, has no address of its own and takes turns among the replicas.
  if (typeof options === 'string' || (options && options.host !== client.config.connection?.host)) throw replicasError()
  return options
}

/** Calls `onConnect` each time that Lucid has made a new Knex for the default connection, before it can use that Knex. */
export function followLucid({ manager, primaryConnectionName }: Lucid, onConnect: () => void): void {
  wrapMethod(manager, 'connect', (connect, name) => {
    const earlier = manager.get(name)?.connection
    connect()
    if (name === primaryConnectionName && manager.get(name).connection !== earlier) onConnect()
  })
}
