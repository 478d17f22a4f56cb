/** What a caller can say about one read. */

import type { Outcome } from '../events/outcome.ts'
import type { Share } from '../fairness/pool-shares.ts'
import type { Node } from '../node/node.ts'
import type { StatementKey } from '../node/read-times.ts'
import type { Source } from '../node/source.ts'
import type { ScopeId } from '../position/scope-id.ts'
import type { Ladder } from '../routing/ladder.ts'
import type { ReadCost } from '../routing/read-cost.ts'
import type { Requester } from '../walk/requester.ts'

export interface RouteOptions {
  /**
   * `latest`: this read sees every commit that was acknowledged before it began. `eventual`: it needs none.
   * `read-your-writes`: it needs what it would in a GET. Default: as its scope says.
   */
  readonly guarantee?: 'latest' | 'read-your-writes' | 'eventual' | undefined
  /** Overrides the session's ladder for this read. */
  readonly ladder?: Ladder | undefined
  /**
   * Ends the wait for a replica or for a connection. It does not end a statement that runs already: the function that
   * sends the statement must do that.
   */
  readonly signal?: AbortSignal | undefined
  /**
   * For reading by table: returns the only tables that the read may show, by the names of `Engine.readLog`. It is
   * called again after the log was read, because the log may reveal a schema change. Default: any table.
   */
  readonly tables?: (() => readonly string[] | undefined) | undefined
  /** The only scopes (keys, objects or tables) that the read touches. Default: it may touch everything. */
  readonly scopes?: readonly ScopeId[] | undefined
  /** Called when the read has been served and counted, with the time since it was sent (0 for a stream). Must not throw. */
  readonly onServed?: ((outcome: Outcome, durationMs: number) => void) | undefined
  /** @internal See `ReadRequest.isUncounted`. */
  readonly isUncounted?: boolean
  /** @internal Stands for the request of a read without a session. */
  readonly requester?: Requester | undefined
  /** @internal Takes over the slot of a moved read that goes on using the primary after it is accepted. */
  readonly onMoved?: ((releaseSlot: () => void) => void) | undefined
  /** @internal For an engine that times its reads. */
  readonly statement?: StatementKey | undefined
  /** @internal What the statement's earlier runs have taken. */
  readonly cost?: ReadCost | undefined
  /** @internal Where a hint, or the option `on`, has sent the read. */
  readonly on?: 'primary' | 'replica' | undefined
  /** @internal Set for a connection that a client will keep. */
  readonly share?: Share | undefined
  /** @internal Set if one of the two pools has sent the read. */
  readonly side?: 'primary' | 'replica' | undefined
  /** @internal Rows reach the caller before the answer is whole. */
  readonly isStream?: boolean | undefined
  /** @internal The connection is for a cursor, whose rows reach the caller as they come. */
  readonly isCursor?: boolean | undefined
  /** @internal The read may use the current time: see `clock-check.ts`. */
  readonly usesClock?: boolean | undefined
  /** @internal For a caller with sockets of its own: the server that its socket to a balanced address leads to. */
  readonly serverBehind?: ((node: Node) => Source) | undefined
}
