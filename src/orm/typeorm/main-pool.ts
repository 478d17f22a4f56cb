import type { PoolKind } from '../../engines/sql/dialect.js'
import { KINDS } from '../../engines/sql/two-pools.js'
import type { AttachedDatabase } from '../attach/options.js'
import type { Routing } from './internals.js'

interface MainPool {
  readonly kind: PoolKind
  /** The database's own pool of that kind, which emits the events of its connections. */
  readonly events: unknown
}

/** What takes the place of a data source's only pool, or of its `master`. */
export function mainPoolOf(db: AttachedDatabase, routing: Routing): MainPool {
  if (routing === 'merged') return { kind: {}, events: db.pool }

  const side = routing === 'reader' ? 'replica' : 'primary'
  return { kind: KINDS[side], events: db[side].pool }
}
