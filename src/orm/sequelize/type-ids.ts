/**
 * Keeps Sequelize's ids of PostgreSQL's enums, ranges and extension types current. It returns a value of an unknown type as text.
 *
 * Sequelize loads the ids at its first query, and after it has created an enum. `attach()` loads them too, but an application may
 * run its migrations after that.
 */
import type { Lease } from '../../core/engine/engine.ts'
import { systemClock } from '../../core/time/clock.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import type { Attachment } from '../attach/attachment.ts'
import type { AttachedNode, Connection } from '../attach/contract/orm-engine.ts'
import { wrapMethod } from '../attach/hooks/wrap-method.ts'
import { onNode } from '../attach/readers/on-node.ts'
import { type PostgresManager, primaryPoolOf } from './internals.ts'

const MAX_WAIT_MS = 5_000
/** How long a server has to answer before the next one is asked too. */
const HEAD_START_MS = 500
const AWAITED_ATTEMPTS = 3
/** The pause between later attempts. It doubles, because the cause may be a catalog that is too large to read in time. */
const FIRST_PAUSE_MS = 500
const NOT_LOADED =
  'Sequelize could not reload its type ids. Until a retry succeeds, it may return a type that was created after attach() as text. Run migrations before attach()'

/** A connection has the parsers of the instance that has supplied its server, whichever instance reads. So all need each id. */
export function shareTypeIds(managers: readonly PostgresManager[]): void {
  for (const manager of managers) {
    wrapMethod(manager, '_refreshDynamicOIDs', async refresh => {
      const known = new Set(manager.oidParserMap.keys())
      await refresh()

      const added = [...manager.oidParserMap].filter(([id]) => !known.has(id))
      for (const { oidParserMap } of managers) {
        for (const [id, parser] of added) if (!oidParserMap.has(id)) oidParserMap.set(id, parser)
      }
    })
  }
}

/** Makes the instance's first queries wait for the ids. If that fails, they go ahead. Later queries retry, in the end without waiting. */
export function loadTypeIdsAtFirstQuery(manager: PostgresManager, attachment: Attachment): void {
  const waitMs = Math.min(primaryPoolOf(manager).acquireTimeoutMillis, MAX_WAIT_MS)
  const refresh = (lease: Lease) => addNewTypes(manager, Reflect.get(lease, 'connection')).then(() => true)
  let attempts = 0
  let retryAt = Number.NEGATIVE_INFINITY
  let loading: Promise<void> | undefined

  async function load(): Promise<void> {
    const nodes = serversForTypes(attachment.nodes)
    if (nodes.length === 0) return

    const isLoaded = await loadFromAny(nodes, node => onNode(node, waitMs, refresh))
    if (isLoaded) attachment.beforeCheckout = undefined
    if (isLoaded || ++attempts < AWAITED_ATTEMPTS) return

    retryAt = systemClock.now() + FIRST_PAUSE_MS * 2 ** (attempts - AWAITED_ATTEMPTS)
    if (attempts === AWAITED_ATTEMPTS) attachment.log.warn(NOT_LOADED)
  }

  attachment.beforeCheckout = async () => {
    if (systemClock.now() < retryAt) return

    loading ??= load().finally(() => {
      loading = undefined
    })
    if (attempts < AWAITED_ATTEMPTS) await loading
  }
}

/**
 * Resolves to whether a server has supplied the ids. A silent primary, or its full pooler, must not hold up reads that a replica
 * can serve. A slower server's load goes on, and adds the ids that the faster one lacked.
 */
async function loadFromAny(nodes: readonly AttachedNode[], load: (node: AttachedNode) => Promise<unknown>): Promise<boolean> {
  const loads: Promise<unknown>[] = []
  for (const node of nodes) {
    loads.push(load(node).then(isLoaded => isLoaded || Promise.reject(new Error(NOT_LOADED))))
    if ('value' in (await settleWithin(systemClock, HEAD_START_MS, () => Promise.any(loads)))) return true
  }

  return Promise.any(loads).then(Boolean, () => false)
}

/** A refresh alone would replace the parsers that the application has set since `attach()`. */
async function addNewTypes(manager: PostgresManager, connection: Connection): Promise<void> {
  const earlier = [...manager.oidParserMap]
  await manager._refreshDynamicOIDs(connection)
  for (const [id, parser] of earlier) manager.oidParserMap.set(id, parser)
}

/** Prefers the primary, because a replica may lack the migration. Skips a full pool, whose clients may be waiting for this query. */
function serversForTypes(nodes: readonly AttachedNode[]): AttachedNode[] {
  const available = nodes.filter(({ node }) => node.usable && (node.freeConnections?.() ?? 0) > 0)
  const isPrimary = ({ node }: AttachedNode) => node.role === 'primary'
  return [...available.filter(isPrimary), ...available.filter(each => !isPrimary(each))]
}
