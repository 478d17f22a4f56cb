/** The connections of one client: one to the primary, and one to each replica that has served it. */

import type { Use } from '../../../core/execution/in-flight.ts'
import type { Node } from '../../../core/node/node.ts'
import type { Source } from '../../../core/node/source.ts'
import { untilAborted } from '../../../core/time/until-aborted.ts'
import type { Context } from '../../backend/context.ts'
import { incarnationOf, type SocketLease } from '../../backend/engine.ts'
import type { ServerConnection } from '../../backend/wire/server-connection.ts'
import type { Login } from '../../login/open-server.ts'
import { Refusal } from '../../wire/index.ts'
import { OtherSettingsError, ReplicaSettings } from './replica-settings.ts'
import type { Settings } from './settings.ts'

/** How long a client leaves a replica alone that has refused its login. */
const REFUSED_MS = 5_000

interface Replica {
  readonly connection: ServerConnection
  readonly settings: ReplicaSettings
}

/** What a read depends on. */
export interface Needs {
  readonly settings: Settings
  /** Those that only some reads depend on. */
  readonly names: readonly string[]
  /** Grows when code may have changed a setting on a replica. */
  readonly codeChanges: number
}

export class Servers {
  /** `undefined`: it was lost. */
  primary: ServerConnection | undefined
  readonly #replicas = new Map<Node, Replica>()
  /** How many sockets to each balanced address have ended. */
  readonly #ended = new Map<Node, number>()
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
    return [...[...this.#replicas.values()].map(({ connection }) => connection), ...(this.primary ? [this.primary] : [])]
  }

  /** Rejects with a `Refusal`. */
  async openPrimary(signal: AbortSignal): Promise<ServerConnection> {
    const { connector, database } = this.#context
    const connection = await connector.openPrimary(this.#login, signal)
    for (const node of this.#replicas.keys()) this.#drop(node)
    this.primary = connection
    // From now on the core cuts it when another server takes over.
    this.#use = database.executor.inFlight.enter(connection.node, connection, false)
    if (this.#isClosed) this.close()
    return connection
  }

  dropPrimary(): void {
    if (this.#use !== undefined) this.#context.database.executor.inFlight.leave(this.#use)
    this.primary?.release()
    this.primary = this.#use = undefined
  }

  /** The server behind a balanced address that the open socket leads to, or else the next one. */
  readonly behind = (node: Node): Source => {
    if (this.#replicas.get(node)?.connection.isClosed) this.#drop(node)
    return { node, incarnation: `socket ${this.#ended.get(node) ?? 0}` }
  }

  /** The connection to this incarnation of a replica, if it is open and has these settings. */
  readyOn(node: Node, incarnation: string, needs: Needs): ServerConnection | undefined {
    const replica = this.#replicas.get(node)
    if (replica?.connection.incarnation !== incarnation || replica.connection.isClosed) return undefined
    const isReady = this.#context.serverSettings.refresh(node) === undefined && this.#matches(replica, needs)
    return isReady ? replica.connection : undefined
  }

  /** Resolves to a checked connection with these settings. It may lead to a later incarnation than the monitor knew. */
  async prepare(node: Node, needs: Needs, signal: AbortSignal): Promise<ServerConnection> {
    const { connector, database, serverSettings } = this.#context
    const refusal = this.#refusals.get(node)
    if (refusal !== undefined && database.clock.now() < refusal.until) throw refusal.cause

    try {
      return await connector.within(signal, async limited => {
        await untilAborted(Promise.resolve(serverSettings.refresh(node)), limited)
        const replica = await this.#open(node, limited)
        if (!this.#matches(replica, needs))
          await untilAborted(replica.settings.adopt(needs.settings, needs.names, database.clock.now()), limited)
        return replica.connection
      })
    } catch (cause) {
      if (cause instanceof OtherSettingsError) {
        database.log.once(
          { kind: 'differing-session', subject: `${node.id} ${cause.message}` },
          `${node.id} does not serve some reads, since ${cause.message}`,
        )
        throw cause
      }
      this.#drop(node)
      if (signal.aborted) throw cause
      this.#refusals.set(node, { until: database.clock.now() + REFUSED_MS, cause })
      if (isLoginRefusal(cause)) database.executor.failedSetups.log(node, cause)
      throw cause
    }
  }

  close(): void {
    this.#isClosed = true
    this.dropPrimary()
    for (const node of this.#replicas.keys()) this.#drop(node)
  }

  async #open(node: Node, signal: AbortSignal): Promise<Replica> {
    const known = this.#replicas.get(node)
    if (known !== undefined && !known.connection.isClosed && known.connection.incarnation === incarnationOf(node)) return known
    this.#drop(node)
    const connection = await this.#context.connector.open(node, this.#login, signal)
    const replica = { connection, settings: new ReplicaSettings(connection) }
    this.#replicas.set(node, replica)
    if (this.#isClosed) this.close()
    if (connection.isPooled) throw new Error(`${node.id} is a pooler`)
    return replica
  }

  #matches({ connection, settings }: Replica, needs: Needs): boolean {
    return settings.match(
      needs.settings,
      needs.names,
      this.#context.serverSettings.reloadsOf(connection.node) + needs.codeChanges,
    )
  }

  #drop(node: Node): void {
    this.#replicas.get(node)?.connection.release()
    if (this.#replicas.delete(node) && node.balanced) this.#ended.set(node, (this.#ended.get(node) ?? 0) + 1)
  }
}

/** Whether a running server has refused the client's user or database. The monitor reports a server that is down. */
function isLoginRefusal(cause: unknown): boolean {
  return cause instanceof Refusal && /^(28|3D|42501)/.test(cause.code)
}
