import type { PrimaryStatements } from '../../../core/events/primary-statements.ts'
import type { Requester } from '../../../core/walk/requester.ts'
import type { Context } from '../../backend/context.ts'
import type { Refusal } from '../../wire/index.ts'
import type { Bookmarks } from './bookmarks.ts'
import type { CommitGate } from './commit-gate.ts'
import type { Output } from './output.ts'
import type { PreparedStatements } from './prepared-statements.ts'
import type { PrimaryReadTime } from './primary-read-time.ts'
import type { Request, RequestReader } from './request-reader.ts'
import type { Servers } from './servers.ts'
import type { SessionState } from './session-state.ts'
import type { Tokens } from './tokens.ts'
import type { Transaction } from './transaction.ts'

/** A replica may serve the request. {@link Client.resume} follows when that read has ended. */
export const UNDER_WAY = Symbol('under way')

/** What is left to do for a request: nothing, or to route these steps when the primary is quiet. It may take a wait to know. */
export type Routed = Left | Promise<Left>
export type Left = Request | undefined | typeof UNDER_WAY

/** The parts of one client's session. */
export interface Client {
  readonly context: Context
  readonly requests: Pick<RequestReader, 'peek'>
  readonly servers: Servers
  readonly state: SessionState
  readonly statements: PreparedStatements
  readonly transaction: Transaction
  readonly heartbeat: { readonly isAlive: boolean; noteActivity(): void }
  readonly bookmarks: Bookmarks
  readonly requester: Requester
  readonly tokens: Tokens
  readonly gate: CommitGate
  readonly output: Output
  /** The reads on the primary of all clients with this user and database. */
  readonly onPrimary: PrimaryStatements
  readonly primaryReadTime: PrimaryReadTime
  /** The status of the transaction, as the client knows it. */
  readonly status: number
  /** Opens another connection to the primary, or ends the session. Does neither if `cancelled` aborts first. Never rejects. */
  reconnect(cancelled: AbortSignal): Promise<void>
  /** Goes on after a request that was {@link UNDER_WAY}. */
  resume(left: Routed): void
  /** Ends the session for an error. The log gets any error but a {@link Refusal}. */
  fail(error: unknown): void
  /** Ends the session. */
  end(refusal?: Refusal): void
}
