/** Why a read ran on the primary. The list is the same for the library and the proxy. */

/** Each reason, and its meaning in words. docs/operation/observability.md says what to do about each. */
export const PRIMARY_REASONS = Object.freeze({
  behind: 'no replica was known to have every commit that it must see',
  'no-replica': 'no replica is usable',
  'replica-failed': 'a replica failed, or answered with an error',
  'replica-overloaded': 'its replica was slow or full, and the primary had room',
  'replica-stuck': 'every replica is far behind, and the primary had a free slot',
  'replica-promoted': 'the balanced address of the replicas leads to the primary',
  'may-write': 'its request may write back what it reads',
  'no-token': 'its client has credentials or a user, and has brought no token, or its token cookie has expired',
  'outlives-request': 'it runs in a WebSocket, in an event stream or after the response, so it must see every commit',
  'late-writes': 'a WebSocket, a stream or a burst of its client may still write, so it must see every commit',
  transaction: 'its transaction may write, or is pinned to the primary. With deferBegin, its first reads may use a replica',
  isolation: 'its isolation level needs the primary',
  'primary-only': 'it locks, calls a volatile function, or uses an object that only the primary has',
  'catalog-pending': 'its names have not been looked up yet',
  'connection-state': 'its connection has state or settings that a replica cannot get',
  'no-table': 'it reads no table',
  'no-session': 'it belongs to no session',
  requested: 'a hint, an option or the ladder asks for the primary',
  'replicas-off': 'a replica could have served it, but replicas are switched off',
  'not-understood': 'its text or its protocol messages were not understood',
})

/** Why the primary served a read: see docs/operation/observability.md#why-reads-run-on-the-primary. */
export type PrimaryReason = keyof typeof PRIMARY_REASONS

/** Why a request's read must see more than the request's tokens: see `session/request-needs.ts`. */
export type Precaution = Extract<PrimaryReason, 'may-write' | 'no-token' | 'outlives-request' | 'late-writes'>
