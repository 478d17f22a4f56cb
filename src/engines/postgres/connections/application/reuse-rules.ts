/** Decides whether an idle connection can go to its next user as it is, or must first be reset, checked or replaced. */

import type pg from 'pg'
import type { Node } from '../../../../core/node/node.ts'
import type { Clock } from '../../../../core/time/clock.ts'
import type { Tag } from './lease.ts'

export class ReuseRules {
  readonly #node: Node
  readonly #pool: pg.Pool
  readonly #clock: Clock
  #resetAllAt = Number.NEGATIVE_INFINITY
  #replaceAllAt = Number.NEGATIVE_INFINITY

  constructor(node: Node, pool: pg.Pool, clock: Clock) {
    this.#node = node
    this.#pool = pool
    this.#clock = clock
  }

  /** From now on, {@link needsReset} is true for each open connection until its next reset. */
  resetAll(): void {
    this.#resetAllAt = this.#clock.now()
  }

  /** From now on, {@link needsReplacement} is true for each open connection. */
  replaceAll(): void {
    this.#replaceAllAt = this.#clock.now()
  }

  needsReset({ cleanAt }: Tag): boolean {
    return cleanAt < this.#resetAllAt
  }

  needsReplacement({ openedAt }: Tag): boolean {
    return openedAt < this.#replaceAllAt
  }

  /**
   * Whether an idle connection must be closed. The pool counts idle time only from when it gets the connection back. If
   * the process is frozen before that, the pool would reuse a connection that a gateway has long since dropped.
   */
  isExpired(tag: Tag): boolean {
    if (this.needsReplacement(tag)) return true

    const { idleTimeoutMillis, min = 0 } = this.#pool.options
    if (tag.idleSince === undefined || !idleTimeoutMillis) return false
    return this.#clock.now() - tag.idleSince > idleTimeoutMillis && this.#pool.totalCount > min
  }

  /** Whether a connection works, and its last check still holds: the same server is at this address, in the same role. */
  isCurrent(tag: Tag): boolean {
    if (this.needsReset(tag) || this.isExpired(tag) || tag.broken) return false

    const { incarnation, role } = this.#node
    const { timeline } = this.#node.position
    if (tag.pooler?.isMoved || tag.identity.incarnation !== incarnation || tag.role !== role) return false

    // Since the connection was checked, Tidemark may have given this server's timeline a new number (2.001 for 2).
    return tag.writes === undefined || timeline === undefined || tag.writes === timeline
  }

  /**
   * Whether the server has restarted, or the address has moved, since the connection was checked, and either server is a primary.
   * Such a connection is closed rather than checked again: the earlier server may never respond, and only a new connection shows
   * where the address leads now. That also holds through a pooler, since each server may have its own.
   */
  leadsToEarlierServer({ identity, role }: Tag): boolean {
    return this.#node.conflictsWith(identity.incarnation, role)
  }

  /**
   * Whether a connection through a balanced address leads to the primary, although the address has since led to a replica. Such
   * a connection is closed too. Its check would make the address count as the primary again, and lag checks would keep it open.
   */
  missesReplica({ role }: Tag): boolean {
    return this.#node.balanced && role === 'primary' && this.#node.role === 'replica'
  }
}
