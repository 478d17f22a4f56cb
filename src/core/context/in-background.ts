/**
 * Runs Tidemark's own work outside the asynchronous context of every caller.
 *
 * **The danger.** A timer or a socket keeps the context in which it was made. A request may wake the monitor, or open
 * a pooled connection. All later polls, and all events of that connection, would then run in this request's session
 * and trace, long after the request has ended.
 *
 * **The rule.** Work that outlives its caller, or that serves several callers, begins in {@link inBackground}. A caller
 * that awaits such work continues in its own context.
 */
import { AsyncResource } from 'node:async_hooks'
import { untraced } from './untraced.ts'

/** The context in which this module was loaded. No session can exist before that. */
const BACKGROUND = new AsyncResource('tidemark:background')

/** Calls `work` at once, without a session. OpenTelemetry and Datadog report no spans for it, nor for anything that it starts. */
export function inBackground<T>(work: () => T): T {
  return BACKGROUND.runInAsyncScope(untraced<T>, undefined, work)
}
