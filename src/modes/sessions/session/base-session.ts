/** The class that an engine's sessions extend, with the types that `tidemark/engine` publishes. */

import type { Clock } from '../../../core/time/clock.ts'
import type { SessionOptions } from '../needs/session-options.ts'
import type { Session as PublicSession } from './public-session.ts'
import { Session as SessionImpl, type Tokens } from './session.ts'

/** What all sessions of one database share. Take it from `Database.sessions`, and pass it on unchanged. */
export interface SessionContext {
  readonly clock: Clock
}

/** The base class of each engine's sessions. It has the members of the interface `Session` in `tidemark`. */
export interface Session extends PublicSession {}

export const Session: {
  new (context: SessionContext, tokens: Tokens, options: SessionOptions): Session
} = SessionImpl as unknown as typeof Session
