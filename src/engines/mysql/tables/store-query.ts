/** Runs the statements of the token store. */
import { createHash } from 'node:crypto'
import type { Node } from '../../../core/node/node.ts'
import type { Executor } from '../../../database/executor.ts'
import { onPrimaryForStore } from '../../sql/tables/store-connection.ts'
import type { PrimaryQuery } from '../../sql/tables/table-token-store.ts'
import type { Lease } from '../connections/application/lease.ts'
import type { MysqlNode } from '../connections/mysql-node.ts'
import type { Driver } from '../driver/driver.ts'
import { REIGN } from './mysql-token-store.ts'

export function storeQuery(executor: Executor<Lease, MysqlNode>, driver: Driver, ready: () => Promise<unknown>): PrimaryQuery {
  return (text, values) =>
    onPrimaryForStore(executor, ready, async (on, signal) => {
      const { lease, node } = on
      const use = executor.inFlight.enter(node, lease, false)
      signal.addEventListener('abort', () => lease.wire.cut(signal.reason))
      try {
        const reign = reignOf(node, lease)
        const rows = await lease.wire.query(driver.format(text, values.map(value => (value === REIGN ? reign : value)) as []))
        return { rows: Array.isArray(rows) ? rows : [] }
      } finally {
        executor.inFlight.leave(use)
        lease.release()
      }
    })
}

/** A server that was a replica between two of its reigns has more commits of others afterwards. */
function reignOf(node: Node, { incarnation }: Lease): string {
  const { executed } = node.position
  const others = [...(executed?.applied ?? [])].filter(([origin]) => !executed!.own.includes(origin))
  return createHash('sha256').update(`${incarnation} ${others.sort().join()}`).digest('base64url').slice(0, 16)
}
