/**
 * Checks and links two database objects whose middlewares handle one request. Two ORMs, or two database users, on one database must
 * accept each other's tokens, or a write through one is missed by the next read through the other. Databases on different clusters must not.
 */
import { isTokenless } from '../../core/position/guarantee.ts'
import type { Exchange, HttpDatabase, RequestSession } from '../exchange.ts'
import { addPeer } from '../response/peer-sessions.ts'

export interface Mounted {
  /** The databases of the SQL engines can compare their servers. */
  readonly db: HttpDatabase & { relationTo?(other: object): string }
  readonly exchange: Exchange<RequestSession>
}

const SHARED_TOKENS =
  "two databases on different clusters have the same secret and the same cookie.name or header, so each mistakes the other's tokens for its own. Give each cluster its own secret"
const SEPARATE_TOKENS =
  'two database objects lead to the same database, but have different secrets, cookie names or headers, so a read through one can miss a write through the other. Give both the same secret, cookie.name and header'

/** Returns the warning for the log, if any. */
export function problemOfTwo(a: Mounted, b: Mounted): string | undefined {
  const relation = a.db.relationTo?.(b.db) ?? 'other-cluster'
  const isCommon = (carrier: string) => b.exchange.carriers.includes(carrier)
  const { carriers } = a.exchange

  if (relation === 'other-cluster') return carriers.some(isCommon) && acceptsTokens(a, b) ? SHARED_TOKENS : undefined
  if (relation !== 'same-database' || [a, b].every(needsNoToken)) return undefined
  return carriers.every(isCommon) && acceptsTokens(a, b) && acceptsTokens(b, a) ? undefined : SEPARATE_TOKENS
}

/**
 * Lets the reads of `to` see what `from` writes in the same request, as the next request would by the token. Only positions are
 * passed on, because `merge()` would also pass the servers of the other database object.
 */
export function passWrites(from: Mounted, to: Mounted): void {
  const { session } = from.exchange
  const pass = () => {
    if (getsTokens(to, from)) to.exchange.session.clientTokens.includeWritesOf(session.causal)
  }

  addPeer(session, { session: to.exchange.session, sharesTokens: () => getsTokens(to, from) })
  session.onWrite(pass)
  // A middleware between the two mounts may have written.
  if (session.lastWrite !== undefined || session.causal.isInDoubt) pass()
}

/** Whether the client's next request would bring the writer's token to the reader. */
function getsTokens(reader: Mounted, writer: Mounted): boolean {
  const hasCommonCarrier = writer.exchange.carriers.some(carrier => reader.exchange.carriers.includes(carrier))
  if (!hasCommonCarrier || !acceptsTokens(reader, writer)) return false
  return (writer.db.relationTo?.(reader.db) ?? 'other-cluster') !== 'other-cluster'
}

function acceptsTokens(reader: Mounted, writer: Mounted): boolean {
  return reader.exchange.session.codec.hasKey(writer.exchange.session.codec.keyId)
}

function needsNoToken({ exchange }: Mounted): boolean {
  return isTokenless(exchange.session.guarantee)
}
