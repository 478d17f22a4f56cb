/** The functions by which `src/core`, the part of Tidemark for any kind of database, uses MySQL and MariaDB. */
import type { Authority } from '../../core/cluster/authority.js'
import type { Engine } from '../../core/execution/engine.js'
import type { Clock } from '../../core/support/clock.js'
import { ConfigurationError } from '../../core/support/errors.js'
import { DEFAULTS } from '../sql/config.js'
import { functionAuthority } from '../sql/function-authority.js'
import { joiningSpec, type MysqlNodeSpec, type TidemarkConfig } from './config.js'
import { entryBoard } from './connections/entry-board.js'
import { MysqlNode } from './connections/mysql-node.js'
import type { Driver } from './driver/driver.js'
import { rerouteReasonOf } from './driver/driver-errors.js'
import { onOwnWire } from './driver/wire.js'
import { incarnationOf } from './server/positions.js'
import { POSITION } from './server/questions.js'

/** `onNode` gets each node before it opens a connection. */
export function mysqlEngine(
  driver: Driver,
  clock: Clock,
  config: TidemarkConfig,
  onNode?: (node: MysqlNode) => void,
): Engine<MysqlNodeSpec, MysqlNode> {
  const { connectTimeoutMs: waitMs, pollTimeoutMs = DEFAULTS.pollTimeoutMs } = config
  const connected = new WeakMap<object, MysqlNode>()
  return {
    authority: authorityOf(config, driver, clock, pollTimeoutMs),
    connect(spec, cluster) {
      const nodes = () => cluster.nodes.flatMap(each => connected.get(each) ?? [])
      const target = new MysqlNode(spec, { cluster, driver, clock, waitMs, pollTimeoutMs, nodes })
      connected.set(target.node, target)
      onNode?.(target)
      return target
    },
    rerouteReasonOf,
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
      "authority is no address; expected 'mysql://…' or mysql2's options, for an address that always leads to the primary, or a function",
    )
  }
  const { id, options } = joiningSpec(typeof authority === 'string' ? authority : { config: authority }, config, driver)
  return {
    name: id,
    async ask() {
      const [row] = await onOwnWire(driver, options, clock, timeoutMs, wire => wire.ask(POSITION))
      return { name: `the server behind ${id}`, isAt: ({ incarnation }) => incarnation === incarnationOf(row!) }
    },
  }
}
