/** One pool's own connections to a primary: see `sql/connections/separate-pools.ts`. */
import type pg from 'pg'
import type { Cluster } from '../../../../core/cluster/cluster.ts'
import type { ConnectLimit } from '../../../../core/cluster/connect-deadlines.ts'
import type { SeparatePool, Share } from '../../../../core/fairness/pool-shares.ts'
import { PoolTurns } from '../../../../core/fairness/pool-turns.ts'
import type { Node } from '../../../../core/node/node.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import { ReadPoolLimit, type ReadPoolLimitContext } from '../../../sql/connections/read-pool-limit.ts'
import { markAsOf } from '../../../sql/connections/separate-pools.ts'
import type { PostgresNodeSpec } from '../../config.ts'
import type { Connection, Driver } from '../../driver/driver.ts'
import { connectTimedOut } from '../../driver/driver-errors.ts'
import { onOwnConnection } from '../../driver/own/own-connection.ts'
import type { Identifier } from '../identify/identifier.ts'
import { probePoolMode } from '../identify/pool-mode.ts'
import { Connections } from './connections.ts'
import type { Lease } from './lease.ts'
import { separateConfig } from './separate-config.ts'
import { SeparateSetUp } from './separate-set-up.ts'
import { FINISH_SET_UP, FIRST_SET_UP_ONLY } from './set-up.ts'

export interface SeparateContext extends Pick<ReadPoolLimitContext, 'writePoolSize' | 'queryLimits'> {
  readonly spec: PostgresNodeSpec
  readonly node: Node
  readonly cluster: Cluster
  readonly driver: Driver
  readonly clock: Clock
  readonly limit: ConnectLimit
  readonly identifier: Identifier
}

export class SeparateConnections {
  readonly connections: Connections
  readonly turns: PoolTurns<Lease>

  constructor(pool: SeparatePool, options: pg.PoolConfig, context: SeparateContext) {
    const { spec, node, cluster, driver, clock, limit, identifier } = context
    const { config, sharesUser } = separateConfig(spec.clientConfig, options, driver)
    const { isReadOnly } = pool
    const probeMode = (first: Connection) =>
      onOwnConnection(driver, config, limit.timeoutMs, clock, second => probePoolMode(first, second, clock))
    const setUp = new SeparateSetUp({ isReadOnly, sharesUser, probeMode })

    const clientConfig = {
      ...config,
      async onConnect(client: pg.ClientBase): Promise<void> {
        markAsOf(pool, client)
        await setUp.onConnect(client as Connection, config.onConnect)
      },
      [FINISH_SET_UP]: (connection: Connection) => setUp.finish(connection),
      [FIRST_SET_UP_ONLY]: () => setUp.isContained,
    }
    // A connection whose settings apply only within its transactions cannot show them to the check.
    const identify = identifier.forSeparatePool({ sharesUser, showsReader: () => isReadOnly && !setUp.isContained })
    const connections = new Connections({ ...spec, pool: undefined, clientConfig }, node, cluster, driver, clock, limit, identify)

    const timeoutMs = config.connectionTimeoutMillis || limit.timeoutMs
    const sizes = {
      readPoolSize: () => this.pool.options.max,
      openCount: () => this.pool.totalCount,
      heldCount: () => this.turns.heldCount,
    }
    const shares = isReadOnly ? new ReadPoolLimit({ ...context, ...sizes }) : undefined
    this.connections = connections
    this.turns = new PoolTurns<Lease>(clock, {
      shares: () => shares,
      timeoutMs,
      deadline: onLate => connections.deadlines.forQueue(onLate, timeoutMs),
      timedOut: connectTimedOut,
      hasFree: () => connections.freeCount > 0,
      acquire: callback => connections.acquire(callback),
    })
    connections.onGivenBack = this.turns.onGivenBack
  }

  get pool(): pg.Pool {
    return this.connections.pool
  }

  get idleCount(): number {
    return this.connections.idleCount
  }

  get waitingCount(): number {
    return this.pool.waitingCount + this.turns.waitingCount
  }

  take(share: Share): Lease | undefined {
    return this.turns.take(this.connections, share)
  }

  endAll(): void {
    this.connections.endAll()
  }
}
