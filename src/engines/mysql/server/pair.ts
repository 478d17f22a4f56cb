/** Recognizes a *pair*: two servers that replicate from each other. If only one is writable, it is the *active* one. */
import { isOn, type Row } from './internal-queries.ts'
import { executedOf } from './positions.ts'
import { type Replication, sourceNameOf } from './replication.ts'

/** What one server's answers say about its place in a pair. */
export interface Member extends Pick<Replication, 'follows' | 'source' | 'hasChannel'> {
  /** The name by which other servers report it as their `source`. */
  readonly server: string | undefined
  readonly isWritable: boolean
  /** The answer to `POSITION`. */
  readonly row: Row
}

export const isWritable = (row: Row): boolean => !isOn(row.read_only) && !isOn(row.shares_storage)

/** `row`: the server's answer to `POSITION`. */
export function memberOf(row: Row, { follows, source, hasChannel }: Replication): Member {
  return { server: sourceNameOf(row), isWritable: isWritable(row), row, follows, source, hasChannel }
}

/** Whether replication runs on `replica`, and is known to come from `source`. */
export function replicatesFrom(replica: Member, source: Member): boolean {
  return replica.follows === true && replica.source !== undefined && replica.source === source.server
}

/** Whether `replica` has a channel, running or not, that may lead to `source`. MariaDB forgets its source's ID at a restart. */
export function mayReplicateFrom(replica: Member, source: Member): boolean {
  return replica.hasChannel === true && (replica.source ?? source.server) === source.server
}

export function replicateFromEachOther(one: Member, other: Member): boolean {
  return one.server !== other.server && replicatesFrom(one, other) && replicatesFrom(other, one)
}

/** Whether the two servers are a pair, and only `one` is writable. */
export function isActiveBeside(one: Member, other: Member): boolean {
  return one.isWritable && !other.isWritable && replicateFromEachOther(one, other)
}

/**
 * Whether a read-only server may be the passive one of a pair, which falls behind because its own replication is stopped.
 *
 * A primary in maintenance has the same channels if it has kept one from a failover, and its old source is writable. But that
 * source takes no writes. As long as the read-only server has all the other's commits, its reads are right in either topology.
 */
export function mayBePassiveBeside(one: Member, other: Member): boolean {
  return other.isWritable && replicatesFrom(other, one) && mayReplicateFrom(one, other) && lacksCommitsOf(one, other)
}

/** Whether the server has ever taken a write itself. */
export function hasOwnCommits({ row }: Member): boolean {
  const { own, highest } = executedOf(row, { isPrimary: true, group: {} })
  return own.some(origin => highest.has(origin))
}

/** Whether the GTIDs show that `writer` has taken a write that `server` has not applied. */
export function lacksCommitsOf(server: Member, writer: Member): boolean {
  if (writer.server === undefined) return false
  const around = { isPrimary: true, group: {} }
  const { own, highest } = executedOf(writer.row, around)
  const { applied } = executedOf(server.row, around)
  return own.some(origin => (highest.get(origin) ?? 0n) > (applied.get(origin) ?? 0n))
}
