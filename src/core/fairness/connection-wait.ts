import type { Caller } from './fair-queue.ts'
import type { Share } from './pool-shares.ts'

/** One request's wait for a connection. The released `EngineNode.acquired` takes the same facts as parameters. */
export interface ConnectionWait {
  /** Ends the wait, and takes the request out of every queue. */
  readonly signal?: AbortSignal | undefined
  /** Whose turn it takes while all connections are in use. Without one, the request goes straight to the driver's pool. */
  readonly caller?: Caller | undefined
  /** The rest of the user's time limit, if the request has waited elsewhere before. */
  readonly leftMs?: number | undefined
  /** The pool that the connection counts for, where two pools share the server. */
  readonly share?: Share | undefined
}
