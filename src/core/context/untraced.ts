/**
 * Keeps Tidemark's own work out of the application's traces. Otherwise each poll would be a trace of its own, or a part of
 * the request that has loaded Tidemark. The tracers are found by their globals, so neither is a dependency.
 */

/** Calls `work` at once. OpenTelemetry and dd-trace report no spans for it, nor for anything that it starts. */
export function untraced<T>(work: () => T): T {
  return withoutOpenTelemetry(() => withoutDatadog(work))
}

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

function withoutOpenTelemetry<T>(work: () => T): T {
  const contexts = (globalThis as { readonly [TRACING]?: Tracing })[TRACING]?.context
  if (contexts === undefined) return work()
  return contexts.with(contexts.active().deleteValue(SPAN).setValue(SUPPRESS_TRACING, true), work)
}

interface DatadogSpan {
  context(): { readonly _trace?: { isRecording?: boolean }; readonly _sampling?: { discard?: boolean } }
  finish(): void
}

interface Datadog {
  /** A placeholder until `init()` replaces it. */
  readonly _tracer?: object
  startSpan(name: string, options: { readonly tags: object }): DatadogSpan
  scope(): { activate<T>(span: DatadogSpan, work: () => T): T }
}

const discardedRoots = new WeakMap<object, DatadogSpan>()

/**
 * dd-trace has no public way to suppress spans. So ours join one trace that it discards, as it does for a URL on its
 * blocklist. Its internal no-op context would not do: a pooled socket would inherit that, and the spans of the application's
 * queries on that socket would never finish.
 */
function withoutDatadog<T>(work: () => T): T {
  const datadog = (globalThis as { readonly _ddtrace?: Datadog })._ddtrace
  if (datadog?._tracer === undefined) return work()

  let root = discardedRoots.get(datadog._tracer)
  if (root === undefined) {
    root = startDiscardedTrace(datadog)
    discardedRoots.set(datadog._tracer, root)
  }
  return datadog.scope().activate(root, work)
}

function startDiscardedTrace(datadog: Datadog): DatadogSpan {
  // The public tag makes the agent drop the trace. The private flags keep it from being sent or counted at all.
  const root = datadog.startSpan('tidemark.background', { tags: { 'manual.drop': true } })
  const { _trace: trace, _sampling: sampling } = root.context()
  if (trace !== undefined) trace.isRecording = false
  if (sampling !== undefined) sampling.discard = true

  // dd-trace frees the finished spans of a trace whenever none is open.
  root.finish()
  return root
}
