/** Changes the list of servers while clients go on. */
import { describeError } from '../../core/support/describe-error.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import type { PostgresNodeSpec } from '../../engines/postgres/config.ts'
import { destinationOf } from '../../engines/postgres/driver/config/client-config.ts'
import type { Driver } from '../../engines/postgres/driver/driver.ts'
import { onOwnConnection } from '../../engines/postgres/driver/own/own-connection.ts'
import type { ProxyDatabase } from './connector.ts'
import type { ProxyNode } from './engine.ts'

const urlOf = ({ clientConfig }: PostgresNodeSpec) => clientConfig.connectionString

export class ServerList {
  readonly #database: ProxyDatabase
  readonly #driver: Driver
  readonly #timeoutMs: number
  /** As configured. The cluster leaves out a second address of the same server. */
  #specs: readonly PostgresNodeSpec[]

  constructor(database: ProxyDatabase, specs: readonly PostgresNodeSpec[], driver: Driver, timeoutMs: number) {
    this.#database = database
    this.#specs = specs
    this.#driver = driver
    this.#timeoutMs = timeoutMs
  }

  /** One call at a time. Resolves to the changes, in words. Rejects with {@link ConfigurationError}, and changes nothing then. */
  async replace(specs: readonly PostgresNodeSpec[]): Promise<string[]> {
    const database = this.#database
    await database.wake()
    const specOf = ({ node }: ProxyNode) => specs.find(({ id }) => id === node.id)
    const removed = database.nodes.filter(target => specOf(target) === undefined)
    const changed = database.nodes.filter(target => !removed.includes(target) && urlOf(specOf(target)!) !== urlOf(target.spec))
    const isNew = (spec: PostgresNodeSpec) =>
      !database.nodes.some(({ node }) => node.id === spec.id) &&
      (removed.length > 0 || !this.#specs.some(({ id }) => id === spec.id))
    const added = specs.filter(isNew)
    this.#check(specs, removed)
    await Promise.all(changed.map(target => this.#tryLogin(target, specOf(target)!)))

    for (const target of changed) target.reopen(specOf(target))
    const changes = changed.map(({ node }) => `${node.id} has a new URL`)
    const logChange = (change: string, work: Promise<void>) =>
      work.then(
        () => changes.push(change),
        error => database.warn(`a change to the list of servers was not applied: ${describeError(error)}`, error),
      )
    // A server that stays under another address must leave first. It would be refused as a twin.
    for (const { node } of removed) await logChange(`${node.id} was removed`, database.removeNode(node.id))
    for (const spec of added) await logChange(`${spec.id} was added`, database.addNode(spec))
    this.#specs = specs
    return changes
  }

  #check(specs: readonly PostgresNodeSpec[], removed: readonly ProxyNode[]): void {
    const { cluster } = this.#database
    const [before, after] = [this.#specs, specs].map(([first]) => destinationOf(first!.clientConfig, this.#driver).database)
    if (before !== after) throw new ConfigurationError(`the database of the URLs was ${before}; changing it requires a restart`)
    const turned = specs.find(({ id, balanced }) => cluster.nodes.some(node => node.id === id && node.balanced !== balanced))
    if (turned !== undefined)
      throw new ConfigurationError(`${turned.id} cannot change whether it is balanced; remove it, reload, and add it again`)
    if (cluster.writable && removed.some(({ node }) => node === cluster.primary))
      throw new ConfigurationError(`the list lacks ${cluster.primary!.id}, which is the primary`)
  }

  /** A mistyped password would take a working server out of use. A replica may lack a new password only for a moment. */
  async #tryLogin({ node }: ProxyNode, { clientConfig }: PostgresNodeSpec): Promise<void> {
    if (node !== this.#database.cluster.primary || !node.usable) return
    await onOwnConnection(this.#driver, clientConfig, this.#timeoutMs, this.#database.clock, async () => {}).catch(error => {
      throw new ConfigurationError(`the new URL of ${node.id} does not work: ${describeError(error)}`)
    })
  }
}
