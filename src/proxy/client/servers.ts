/** The connections of one client: one to the primary, and one to each replica that has served it. */
import type { Node } from '../../core/cluster/node.js'
import type { Use } from '../../core/execution/in-flight.js'
import { untilAborted } from '../../core/support/until-aborted.js'
import type { Context } from '../backend/context.js'
import type { SocketLease } from '../backend/engine.js'
import type { ServerConnection } from '../backend/server-connection.js'
import type { Login } from '../login/open-server.js'

/** How long a client leaves a replica alone that has refused its login or its settings. */
const REFUSED_MS = 5_000

export class Servers {
  /** `undefined`: it was lost. */
  primary: ServerConnection | undefined
  readonly #replicas = new Map<Node, ServerConnection>()
  readonly #refusals = new Map<Node, { readonly until: number; readonly cause: unknown }>()
  readonly #context: Context
  readonly #login: Login
  #use: Use<SocketLease> | undefined
  #isClosed = false

  constructor(context: Context, login: Login) {
    this.#context = context
    this.#login = login
  }

  get all(): ServerConnection[] {
    return [...this.#replicas.values(), ...(this.primary ? [this.primary] : [])]
  }

  /** `setUp` is the first SQL of the connection. Rejects with a `Refusal`, or if the connection is lost. */
  async openPrimary(setUp: string, signal: AbortSignal): Promise<ServerConnection> {
    const { connector, database } = this.#context
    const connection = await connector.openPrimary(this.#login, signal)
    this.#drop(connection.node)
    this.primary = connection
    // From now on the core cuts it when another server takes over.
    this.#use = database.executor.inFlight.enter(connection.node, connection, false)
    if (this.#isClosed) this.close()
    await connector.within(signal, limited => untilAborted(connection.ask(setUp), limited))
    return connection
  }

  dropPrimary(): void {
    if (this.#use !== undefined) this.#context.database.executor.inFlight.leave(this.#use)
    this.primary?.release()
    this.primary = this.#use = undefined
  }

  /** The connection to this incarnation of a replica, if it is open and has these settings. */
  readyOn(node: Node, incarnation: string, settings: string): ServerConnection | undefined {
    const connection = this.#replicas.get(node)
    return connection?.incarnation === incarnation && connection.settings === settings && !connection.isClosed
      ? connection
      : undefined
  }

  /** Resolves to a checked connection with these settings. It may lead to a later incarnation than the monitor knew. */
  async prepare(node: Node, settings: string, signal: AbortSignal): Promise<ServerConnection> {
    const { connector, database } = this.#context
    const refusal = this.#refusals.get(node)
    if (refusal !== undefined && database.clock.now() < refusal.until) throw refusal.cause
    try {
      return await connector.within(signal, async limited => {
        let connection = this.#replicas.get(node)
        if (connection === undefined || connection.isClosed || connection.incarnation !== node.incarnation) {
          this.#drop(node)
          connection = await connector.open(node, this.#login, limited)
          this.#replicas.set(node, connection)
          if (this.#isClosed) this.close()
        }
        if (connection.isPooled) throw new Error(`${node.id} is a pooler`)
        await untilAborted(connection.ask(settings), limited)
        connection.settings = settings
        return connection
      })
    } catch (cause) {
      this.#drop(node)
      if (!signal.aborted) this.#refusals.set(node, { until: database.clock.now() + REFUSED_MS, cause })
      throw cause
    }
  }

  /** Code on a replica may have changed a setting there. Afterwards, each replica is given the settings anew. */
  forgetSettings(): void {
    for (const connection of this.#replicas.values()) connection.settings = undefined
  }

  close(): void {
    this.#isClosed = true
    this.dropPrimary()
    for (const node of this.#replicas.keys()) this.#drop(node)
  }

  #drop(node: Node): void {
    this.#replicas.get(node)?.release()
    this.#replicas.delete(node)
  }
}
