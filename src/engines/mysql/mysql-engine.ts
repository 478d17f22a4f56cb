/**
 * The functions by which `src/core`, the part of Tidemark for any kind of database, uses MySQL and MariaDB.
 *
 * - **A commit's answer carries its GTID.** After rows, an error, or a write that changes nothing,
 *   Tidemark asks (`engines/mysql/send/capture.ts`).
 * - **A server has no role.** A primary takes writes and replicates from nobody. In doubt, the
 *   configuration decides (`identify/observer.ts`). A read-only primary keeps its role while every
 *   other node replicates from it. Of two servers that replicate from each other, the only
 *   writable one is the primary (`identify/pair-watch.ts`).
 * - **Connections to replicas are read-only**, since `read_only` does not bind every user.
 * - **The server's reset isolates.** It follows each statement that may reach a stored function, a
 *   view or a trigger (`code-watch.ts`). Such a read is read-only on the primary, too.
 *   `LAST_INSERT_ID()` and warnings are cleared before another user can ask (`traces.ts`).
 * - **The server's set-up is never interpreted.** With `init_connect`, a new connection replaces the
 *   reset. Replica connections get the settings of the primary's newest login (`primary-settings.ts`).
 * - **A GTID does not prove rows.** Filtered, unlogged and MEMORY tables are read from the primary
 *   (`unreplicated-tables.ts`). Errant transactions leave a replica to the read pool (`server/rows-view.ts`).
 * - **The pool is Tidemark's own** (`connections.ts`). mysql2's pool would not set a connection up again
 *   after a reset.
 * - **The token store's table is replicated,** so a promoted replica may have older rows. Only rows of the
 *   present primary's term count (`tables/mysql-token-store.ts`).
 */
import type { PoolOptions } from 'mysql2'
import { type Authority, authorityLimitMs } from '../../core/cluster/authority.ts'
import type { Engine } from '../../core/engine/engine.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import type { Clock } from '../../core/time/clock.ts'
import { DEFAULTS } from '../sql/config/config.ts'
import { functionAuthority } from '../sql/config/function-authority.ts'
import { READER_OPTIONS } from '../sql/connections/separate-pools.ts'
import { addressSpec, type MysqlNodeSpec, optionsOf, type TidemarkConfig } from './config.ts'
import { entryBoard } from './connections/entry-board.ts'
import { queryPositionRow } from './connections/identify/server-start.ts'
import { MysqlNode } from './connections/mysql-node.ts'
import type { Driver } from './driver/driver.ts'
import { isFull, isLoginRefused, isRetryable, rerouteReasonOf } from './driver/driver-errors.ts'
import { onOwnWire } from './driver/wire.ts'
import { incarnationOf } from './server/positions.ts'

/** `onNode` gets each node before it opens a connection. `readerSpec`: see `TwoPools.readerSpec`. */
export function mysqlEngine(
  driver: Driver,
  clock: Clock,
  config: TidemarkConfig,
  onNode?: (node: MysqlNode) => void,
  readerSpec?: () => MysqlNodeSpec | undefined,
): Engine<MysqlNodeSpec, MysqlNode> {
  const { connectTimeoutMs: waitMs, pollTimeoutMs = DEFAULTS.pollTimeoutMs } = config
  const readerOptions = () => readerSpec?.()?.options ?? Reflect.get(config.pool ?? {}, READER_OPTIONS)
  const complete = (options: PoolOptions) => optionsOf({ config: options }, config, driver)
  const connected = new WeakMap<object, MysqlNode>()
  let onFull: ((node: MysqlNode['node'], error: unknown) => void) | undefined
  return {
    authority: authorityOf(config, driver, clock, authorityLimitMs(pollTimeoutMs)),
    connect(spec, cluster) {
      const nodes = () => cluster.nodes.flatMap(each => connected.get(each) ?? [])
      const target = new MysqlNode(spec, { cluster, driver, clock, waitMs, pollTimeoutMs, nodes, readerOptions, complete })
      target.onFull = error => onFull?.(target.node, error)
      connected.set(target.node, target)
      onNode?.(target)
      return target
    },
    rerouteReasonOf,
    isRetryable,
    isLoginRefused,
    isFull,
    onFull(listener) {
      onFull = listener
    },
    entries: entryBoard(),
  }
}

/** An address is asked on a new connection each time. An open one would stay with the old server after a failover. */
function authorityOf(config: TidemarkConfig, driver: Driver, clock: Clock, timeoutMs: number): Authority | undefined {
  const { authority } = config
  if (authority === undefined) return undefined
  if (typeof authority === 'function') return functionAuthority(authority)

  // Without a host the driver would connect to the local server.
  const isAddress =
    typeof authority === 'string'
      ? /^\s*(mysql|mariadb)/i.test(authority)
      : authority?.host || authority?.uri || authority?.socketPath
  if (!isAddress) {
    throw new ConfigurationError(
      "authority is not an address; expected 'mysql://…' or mysql2's options, for an address that always leads to the primary, or a function",
    )
  }

  const { id, options } = addressSpec(typeof authority === 'string' ? authority : { config: authority }, config, driver)
  return {
    name: id,
    async ask() {
      const row = await onOwnWire(driver, options, clock, timeoutMs, wire => queryPositionRow(sql => wire.query(sql)))
      return { name: `the server behind ${id}`, isAt: ({ incarnation }) => incarnation === incarnationOf(row) }
    },
  }
}
