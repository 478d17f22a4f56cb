/**
 * Runs Tidemark's own work outside the asynchronous context of every caller.
 *
 * **The danger.** A timer or a socket keeps the context in which it was made. A request may wake the monitor, or open
 * a pooled connection. All later polls, and all events of that connection, would then run in this request's session
 * and trace, long after the request has ended.
 *
 * **The rule.** Work that outlives its caller, or that serves several callers, begins in {@link inBackground}. A caller
 * who awaits such work goes on in his own context.
 */
import { AsyncResource } from 'node:async_hooks'

/** The context in which this module was loaded. No session can exist before that. */
const BACKGROUND = new AsyncResource('tidemark:background')

// OpenTelemetry registers its API and its keys under global symbols, so that all its copies in a process agree.
const TRACING = Symbol.for('opentelemetry.js.api.1')
const SPAN = Symbol.for('OpenTelemetry Context Key SPAN')
const SUPPRESS_TRACING = Symbol.for('OpenTelemetry SDK Context Key SUPPRESS_TRACING')

interface TraceContext {
  setValue(key: symbol, value: unknown): TraceContext
  deleteValue(key: symbol): TraceContext
}

interface Tracing {
  readonly context?: { active(): TraceContext; with<T>(context: TraceContext, work: () => T): T }
}

/** Calls `work` at once, without a session. OpenTelemetry records no spans for it, nor for anything that it starts. */
export function inBackground<T>(work: () => T): T {
  return BACKGROUND.runInAsyncScope(untraced<T>, undefined, work)
}

/** Without this, each poll would be a trace of its own, or a part of the request that has loaded this module. */
function untraced<T>(work: () => T): T {
  const contexts = (globalThis as { readonly [TRACING]?: Tracing })[TRACING]?.context
  if (contexts === undefined) return work()
  return contexts.with(contexts.active().deleteValue(SPAN).setValue(SUPPRESS_TRACING, true), work)
}
