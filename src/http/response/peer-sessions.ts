/**
 * The sessions of one request whose database objects accept each other's tokens.
 *
 * Each of them would replace the client's several tokens with a combined one. But a session that has not read since a failover still
 * holds the lost write that its peer has just reported and dropped. The client would then have two tokens again, and be told of the
 * loss in every request. So a session leaves the combining to a peer that has changed, whose token replaces the client's anyway.
 */
import type { Session } from '../../modes/sessions/session/session.ts'

interface Peer {
  readonly session: Session
  /** A function, because the servers of both objects may not be known yet. */
  sharesTokens(): boolean
}

const PEERS = new WeakMap<Session, readonly Peer[]>()

export function addPeer(session: Session, peer: Peer): void {
  PEERS.set(session, [...(PEERS.get(session) ?? []), peer])
}

export function hasChangedPeer(session: Session): boolean {
  return PEERS.get(session)?.some(peer => peer.session.changed && peer.sharesTokens()) ?? false
}
