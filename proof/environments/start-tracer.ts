/** Starts a real tracer in this process. Nothing leaves the machine: there is no exporter, and Datadog's agent is a stub. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import type { Environment } from './environments.ts'

/** Runs `work` in a span, as the handler of a request runs. */
export type Traced = (work: () => Promise<unknown>) => Promise<unknown>

/** The parts of dd-trace that send or fetch anything but traces. */
const DATADOG_EXTRAS = [
  'INSTRUMENTATION_TELEMETRY',
  'REMOTE_CONFIGURATION',
  'CRASHTRACKING',
  'FEATURE_FLAGS',
  'RUNTIME_METRICS',
  'PROFILING',
  'APPSEC',
  'DYNAMIC_INSTRUMENTATION',
]

/** Call it before a driver is loaded. `manifest` is the `package.json` that lists the tracers. */
export async function startTracer(tracer: Environment['tracer'], manifest: string): Promise<Traced> {
  if (tracer === 'none') return work => work()

  // The developer's own settings could name a real agent.
  for (const name of Object.keys(process.env)) if (/^_?(DD|DATADOG|OTEL)_/.test(name)) delete process.env[name]

  const load = createRequire(manifest)
  const traced = tracer === 'dd-trace' ? await startDatadog(load) : startOpenTelemetry(load)

  // Tracers patch a driver when `require` loads it. A later `import` gets the patched classes.
  for (const driver of ['pg', 'mysql2', 'mysql2/promise']) createRequire(import.meta.url)(driver)
  return traced
}

function startOpenTelemetry(load: NodeJS.Require): Traced {
  const { context, trace } = load('@opentelemetry/api')
  const { AsyncLocalStorageContextManager } = load('@opentelemetry/context-async-hooks')
  const { TracerProvider } = load('@opentelemetry/sdk-trace')
  const { PgInstrumentation } = load('@opentelemetry/instrumentation-pg')
  const { MySQL2Instrumentation } = load('@opentelemetry/instrumentation-mysql2')

  const provider = new TracerProvider()
  trace.setGlobalTracerProvider(provider)
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  for (const Instrumentation of [PgInstrumentation, MySQL2Instrumentation]) {
    new Instrumentation({ addSqlCommenterCommentToQueries: true }).setTracerProvider(provider)
  }

  const tracer = provider.getTracer('shop')
  return work => tracer.startActiveSpan('request', (span: { end(): void }) => work().finally(() => span.end()))
}

async function startDatadog(load: NodeJS.Require): Promise<Traced> {
  const agent = createServer((request, response) => request.resume().on('end', () => response.end('{}')))
  await once(agent.listen(0, '127.0.0.1'), 'listening')
  const url = `http://127.0.0.1:${(agent.address() as AddressInfo).port}`

  process.env.DD_TRACE_AGENT_URL = url
  for (const name of DATADOG_EXTRAS) process.env[`DD_${name}_ENABLED`] = 'false'

  const tracer = load('dd-trace').init({ url, service: 'shop', dbmPropagationMode: 'full', plugins: false, startupLogs: false })
  tracer.use('pg')
  tracer.use('mysql2')
  return work => tracer.trace('request', () => work())
}
