/** Makes each set of connections to one server: says how a new connection is checked, and how long it stays current. */

import type { EventEmitter } from 'node:events'
import type { PoolOptions } from 'mysql2'
import type { Cluster } from '../../../core/cluster/cluster.ts'
import { ConnectDeadlines } from '../../../core/cluster/connect-deadlines.ts'
import type { SeparatePool } from '../../../core/fairness/pool-shares.ts'
import type { Node } from '../../../core/node/node.ts'
import type { ConnectionKind } from '../../../core/node/node-view.ts'
import type { Clock } from '../../../core/time/clock.ts'
import { markAsOf, withoutServerSuffix } from '../../sql/connections/separate-pools.ts'
import { watchHandshake } from '../../sql/connections/watch-handshake.ts'
import type { MysqlNodeSpec } from '../config.ts'
import type { Driver } from '../driver/driver.ts'
import type { Row } from '../server/internal-queries.ts'
import { type SessionFacts, SessionView } from '../server/session-view.ts'
import { Connections } from './application/connections.ts'
import { type CheckContext, check } from './identify/check.ts'
import { CheckBatch } from './identify/check-batch.ts'
import type { Observer } from './identify/observer.ts'
import type { NodeSettings } from './identify/primary-settings.ts'
import { isForPolls, type OwnConnections, type Purpose } from './own-connections.ts'

/** Whom some of the application's connections serve, and who hears of them. */
export interface Audience {
  /** The events of mysql2's pool. `connection` comes again after each reset, so that the application sets it up again. */
  readonly events: EventEmitter
  /** Whether the application listens to `connection`. */
  hasSetup(): boolean
  readonly settings: NodeSettings
  /** `undefined`: they are the server's ordinary connections. */
  readonly pool?: SeparatePool
}

/** The server, which is also the audience of its ordinary connections. */
export interface PoolHost extends Audience {
  readonly spec: MysqlNodeSpec
  readonly node: Node
  readonly own: OwnConnections
}

export interface PoolFactoryContext {
  readonly cluster: Cluster
  readonly driver: Driver
  readonly clock: Clock
  readonly observer: Observer
  /** Whether the option `connectTimeoutMs` is given. */
  readonly hasWaitLimit: boolean
  /** How long the application waits for a connection. */
  waitMs(): number
}

export class PoolFactory {
  readonly batch = new CheckBatch()
  /** The answer to the check of the newest connection. */
  server: Row | undefined
  readonly #host: PoolHost
  readonly #context: PoolFactoryContext

  constructor(host: PoolHost, context: PoolFactoryContext) {
    this.#host = host
    this.#context = context
  }

  noteView(kind: ConnectionKind, facts: SessionFacts): void {
    const { monitor, user } = this.#host.spec
    const ofApplication = kind === 'monitor' && monitor !== undefined ? { ...facts, user: withoutServerSuffix(user) } : facts
    this.#context.cluster.noteView(this.#host.node, kind, new SessionView(ofApplication, () => this.#host.settings.difference))
  }

  #checkContext(purpose: Purpose | undefined, audience: Audience): CheckContext {
    const { spec } = this.#host
    const { cluster, clock } = this.#context
    const isReader = audience.pool?.isReadOnly === true
    const onConnection = (connection: object) => {
      if (audience.pool !== undefined) markAsOf(audience.pool, connection)
      audience.events.emit('connection', connection)
    }

    return {
      observer: this.#context.observer,
      cluster,
      clock,
      onlyReads: spec.balanced || isReader,
      isReader,
      settings: audience.settings,
      reportsSettings: purpose === undefined || purpose === 'catalog' || (purpose === 'monitor' && spec.monitor === undefined),
      onConnection: purpose === undefined ? onConnection : undefined,
      hasSetup: () => audience.hasSetup(),
      batch: isForPolls(purpose) ? this.batch : undefined,
    }
  }

  /** `purpose`: that of Tidemark's own connections. `undefined`: they are the application's. */
  open(options: PoolOptions, purpose?: Purpose, audience: Audience = this.#host): Connections {
    const { node, spec } = this.#host
    const { cluster, clock, driver } = this.#context
    const { events, settings } = audience
    const isOwn = purpose !== undefined
    const context = this.#checkContext(purpose, audience)
    const kind = viewKindOf(purpose, audience.pool)

    const isStrict = isOwn || this.#context.hasWaitLimit || Number(options.connectTimeout) > 0
    return new Connections({
      deadlines: new ConnectDeadlines(node, cluster, clock, { timeoutMs: spec.connectTimeoutMs, isStrict }),
      driver,
      clock,
      options,
      onDial: purpose === 'monitor' ? ({ socket }) => watchHandshake(node, socket) : undefined,
      makeRoom: () => !isOwn && this.#host.own.end(),
      events: isOwn ? undefined : events,
      connectTimeoutMs: spec.connectTimeoutMs,
      waitMs: () => (isOwn ? spec.connectTimeoutMs : this.#context.waitMs()),
      check: async (wire, hold) => {
        if (isOwn) wire.unref()
        const checked = await check(wire, context)
        await hold
        if (audience.pool === undefined) this.server = checked.row
        if (kind !== undefined) this.noteView(kind, checked.facts)
        // The monitor passes its answers on itself. At the start it collects those of all nodes first.
        if (!isOwn || purpose === 'store') cluster.observe(node, checked.seen)
        return checked
      },
      isCurrent: ({ seen, settings: given }) => {
        if (!isOwn && !settings.areCurrent(given, seen.role === 'replica' || context.onlyReads)) return false
        if (purpose === 'monitor' || spec.balanced) return true
        // A connection that is newer than the picture may be the first to see another server at the address.
        if (isOwn && purpose !== 'store') return seen.incarnation === node.incarnation || seen.sentAt >= node.health.observedAt
        return seen.incarnation === node.incarnation && seen.role === node.role && seen.refusal === node.health.refusal
      },
      positionElsewhere: incarnation => this.#host.own.beside('position', incarnation, lease => lease.position()),
    })
  }
}

/** `undefined`: no replica is compared with such a connection. */
function viewKindOf(purpose: Purpose | undefined, pool: SeparatePool | undefined): ConnectionKind | undefined {
  if (purpose !== undefined) return purpose === 'monitor' ? 'monitor' : undefined
  if (pool === undefined) return 'application'
  return pool.isReadOnly ? 'reader' : undefined
}
