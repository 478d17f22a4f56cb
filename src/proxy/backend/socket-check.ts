/**
 * Finds out which incarnation of a server a client's new connection leads to.
 *
 * A client's user may lack the right to see a restart after a crash. So the monitor asks, *after* the connection was
 * opened. Any restart since then has closed the connection, and a closed connection serves nothing. The start of the
 * postmaster tells whether both have reached the same server. A primary has every write in whichever incarnation, so
 * for a known one that start is enough.
 */

import { untilAborted } from '../../core/time/until-aborted.ts'
import type { Database } from '../../database/database.ts'
import type { PostgresNodeSpec } from '../../engines/postgres/config.ts'
import { isSameStart, startOf } from '../../engines/postgres/server/position-query.ts'
import type { Login } from '../login/open-server.ts'
import { COMMIT_WAIT } from '../sql/own-settings.ts'
import { Refusal } from '../wire/index.ts'
import { Starts } from './addresses.ts'
import { incarnationOf, type ProxyNode, type SocketLease } from './engine.ts'
import type { ServerConnection } from './wire/server-connection.ts'

/** Every user may ask this, unless an administrator has revoked a function. */
const CHECK = `select extract(epoch from pg_catalog.pg_postmaster_start_time()), pg_catalog.pg_is_in_recovery(),
  pg_catalog.pg_backend_pid(), session_user`
const POOLED_PRIMARY = `the primary serves every read, and ${COMMIT_WAIT} = off has no effect`

export class SocketCheck {
  /** Connections to the primary on which the check itself has failed. */
  readonly failed = new WeakSet<ServerConnection>()
  readonly #database: Database<SocketLease, PostgresNodeSpec, ProxyNode>
  readonly #starts = new Starts()

  constructor(database: Database<SocketLease, PostgresNodeSpec, ProxyNode>) {
    this.#database = database
  }

  /** Tags the connection. Rejects if it must not be used. `suffix`: what was added to the user's name for a gateway. */
  async run(connection: ServerConnection, target: ProxyNode, login: Login, suffix: string, signal: AbortSignal): Promise<void> {
    const { node } = target
    const since = this.#database.clock.now()
    const rows = await untilAborted(connection.query(CHECK), signal).catch(async error => {
      if (!(error instanceof Refusal) || node !== this.#database.cluster.primary) throw error
      await untilAborted(this.#findOnPrimary(connection, target), signal)
      this.failed.add(connection)
      const who = `${textOf(login.user)} in the database ${textOf(login.database)}`
      this.#database.log.once(
        { kind: 'unchecked-login', subject: `${who} ${error.message}` },
        `the primary serves every read of ${who}, because the proxy cannot check their connections: ${error.message}`,
      )
    })
    if (rows !== undefined) {
      const [startedAt, isRecovering, processId, user] = rows[0]!
      if (suffix !== '' && user === login.user + suffix)
        throw new Error(`${node.id} has logged in ${textOf(user)} as another user`)
      if (target.balanced === undefined) await this.#compare(target, Number(startedAt), isRecovering === 't', since, signal)
      else if (isRecovering === 't') target.balanced.add(connection, Number(startedAt))
      else throw new Error(`${node.id} has led to a server that accepts writes`)
      connection.isPooled = Number(processId) !== connection.server.processId
    }

    if (connection.isPooled) {
      const cost = node.role === 'primary' ? POOLED_PRIMARY : 'it serves no read'
      this.#database.log.once(
        { kind: 'pooler-behind-proxy', subject: `${node.id} ${cost}` },
        `${node.id} is a pooler, so ${cost}. List the server's own address, and put the pooler in front of the proxy`,
      )
    }

    connection.incarnation = incarnationOf(node)
    connection.writes = node.role === 'primary' && !node.balanced ? node.position.timeline : undefined
  }

  async #compare(target: ProxyNode, startedAt: number, isStandby: boolean, since: number, signal: AbortSignal): Promise<void> {
    const { cluster, monitor } = this.#database.executor.context
    const { node } = target
    const known = () => startOf(node.incarnation ?? '')
    const isSame = () => isSameStart(known(), { ...known(), startedAt }) && (node.role === 'replica') === isStandby
    if (node === cluster.primary && node.usable && isSame()) return
    if (isStandby) this.#noteStart(target, startedAt)
    if (!isSame()) target.renewProbe()
    await untilAborted(monitor.poll(node), signal)
    const isFresh = (monitor.lastAnswerOf(node)?.sentAt ?? Number.NEGATIVE_INFINITY) >= since
    if (isFresh && isStandby) this.#noteStart(target, known().startedAt)
    if (!isSame() || (!isFresh && isStandby)) throw new Error(`the monitor is connected to a different server behind ${node.id}`)
  }

  #noteStart({ node }: ProxyNode, startedAt: number): void {
    if (this.#starts.note(node, startedAt))
      this.#database.warn(
        `${node.id} leads to several servers, so the primary serves many of its reads. Pass it as --balanced URL`,
      )
  }

  /** Without the check, the server's own report and the monitor's list of processes tell where the connection leads. */
  async #findOnPrimary(connection: ServerConnection, target: ProxyNode): Promise<void> {
    const { server } = connection
    const pidRows = await connection.query('select pg_catalog.pg_backend_pid()').catch(() => undefined)
    const processId = Number(pidRows?.[0]?.[0] ?? server.processId)
    const text = `select from pg_catalog.pg_stat_get_activity(${processId})`
    const processes = await target.own.queryBehindMonitor(text).catch(() => undefined)
    // If nothing confirms the process id of the login, it may be a pooler's.
    connection.isPooled = processId !== server.processId || (pidRows ?? processes) === undefined
    if (server.parameters.get('in_hot_standby') !== 'on' && processes?.length !== 0) return
    target.renewProbe()
    throw new Error(`the monitor is connected to a different server behind ${target.node.id}`)
  }
}

const textOf = (wire: string) => JSON.stringify(Buffer.from(wire, 'latin1').toString())
