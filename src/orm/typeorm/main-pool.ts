import type { PoolKind } from '../../engines/sql/dialect.ts'
import type { Attachment } from '../attach/attachment.ts'
import type { Routing } from './internals.ts'

interface MainPool {
  readonly kind: PoolKind
  /** The database's own pool of that kind, which emits the events of its connections. */
  readonly events: unknown
}

/** What takes the place of a data source's only pool, or of its `master`. */
export function mainPoolOf(attachment: Attachment, routing: Routing): MainPool {
  const { db } = attachment
  if (routing === 'merged') return { kind: {}, events: db.pool }

  const side = routing === 'reader' ? 'replica' : 'primary'
  return { kind: attachment.kindOf(side), events: db[side].pool }
}
