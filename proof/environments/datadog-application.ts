/** An application under dd-trace that keeps the spans which the tracer would send to its agent. */
import { setTimeout as sleep } from 'node:timers/promises'
import * as mysql from '../../src/engines/mysql/index.ts'
import * as postgres from '../../src/engines/postgres/index.ts'

export interface Span {
  readonly traceId: string
  /** For a query, its text. */
  readonly resource: string
}

interface Datadog {
  readonly _tracer: { readonly _exporter: { export(spans: readonly { trace_id: object; resource: string }[]): void } }
}

interface Database {
  session(): { query(text: string): Promise<unknown> }
  close(): Promise<void>
}

export interface DatadogOptions {
  readonly primary: string
  readonly replicas: readonly string[]
  readonly guarantee: 'read-your-writes' | 'commit-wait'
}

const SECRET = 'a secret that only the tests know'
/** Several polls of each server. */
const QUIET_MS = 1_000

export class DatadogApplication {
  readonly #spans: Span[] = []
  #db: Database | undefined

  constructor() {
    const datadog: Datadog = Reflect.get(globalThis, '_ddtrace')
    datadog._tracer._exporter.export = spans => {
      for (const { trace_id, resource } of spans) this.#spans.push({ traceId: String(trace_id), resource })
    }
  }

  /** The pool is small, so that requests wait for each other's connections. */
  async open(engine: 'postgres' | 'mysql', options: DatadogOptions): Promise<void> {
    const config = { ...options, secret: SECRET }
    if (engine === 'mysql') this.#db = await mysql.tidemark({ ...config, pool: { connectionLimit: 2 } })
    else this.#db = await postgres.tidemark({ ...config, pool: { max: 2 } })
  }

  async request(statements: readonly string[]): Promise<void> {
    const session = this.#db?.session()
    for (const text of statements) await session?.query(text)
  }

  /** Lets the background work run for a moment, closes the database, and resolves to all spans so far. */
  async finish(): Promise<Span[]> {
    await sleep(QUIET_MS)
    await this.#db?.close()
    return this.#spans
  }
}
