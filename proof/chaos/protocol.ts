/** The messages between the clients and the application of a chaos run. */
import type { AskedGuarantee, ReadValue } from '../../src/testing/history/record.ts'

/** How the application runs the statements of a request. */
export const WAYS = ['pool', 'session', 'transaction'] as const
export type Way = (typeof WAYS)[number]

export type Write = readonly [key: string, value: string]

/** The body of `POST /<guarantee>`. It has either reads or writes. */
export interface WorkRequest {
  readonly way: Way
  readonly reads?: readonly string[]
  readonly writes?: readonly Write[]
}

/** The body of an answer with status 200. */
export interface Done {
  readonly reads?: readonly ReadValue[]
  /** The replaced values, in the order of the writes, if the database has returned them. */
  readonly replaced?: readonly (string | null)[] | undefined
  /** The guarantee that the read claims. */
  readonly achieved?: AskedGuarantee
  readonly possiblyLost?: boolean
  /** Whether a replica served a read that had a guarantee. */
  readonly onReplica?: boolean
  /** Whether the user's other devices know of the write too. */
  readonly everywhere?: boolean
}

/** The body of an answer with any other status. */
export interface Failed {
  readonly error: string
  /** Whether it is certain that nothing was written. */
  readonly certain: boolean
  readonly possiblyLost: boolean
}

/** The header with the user's name. This application trusts it; a real one would authenticate the user. */
export const USER_HEADER = 'x-user'

/**
 * The application answers every request within this time, whatever happens to the cluster.
 *
 * It is more than the sum of all waits of one read, by the settings in `application.ts`: 1 s for the token store, 1 s to ask
 * every node, 1 s for the record of a promotion, 1 s for a replica that is behind, and on each of three nodes 1.5 s for a
 * connection and 2 s for the statement. A write waits less, since it goes to one node only once.
 */
export const DEADLINE_MS = 15_000
