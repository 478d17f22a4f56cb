/** What surrounds Tidemark in production. The parity tests and the library's fuzzer take an environment as a parameter. */

export const DIMENSIONS = {
  /** The `pool_mode` of a PgBouncer in front of each server. */
  pooler: ['none', 'transaction', 'session'],
  /** Both tracers add a comment to each statement. */
  tracer: ['none', 'opentelemetry', 'dd-trace'],
  replicas: ['on', 'dry run', 'unusable'],
  poolSize: [10, 1],
  /** 18 stands for the PostgreSQL of all other tests, which is 18 in CI. */
  postgres: [18, 19],
} as const

export type Environment = { readonly [Name in keyof typeof DIMENSIONS]: (typeof DIMENSIONS)[Name][number] }

/** Needs nothing but npm. */
export const BARE: Environment = { pooler: 'none', tracer: 'none', replicas: 'on', poolSize: 10, postgres: 18 }

/** Any two values of different dimensions meet in at least one of these. */
export const ENVIRONMENTS: readonly Environment[] = [
  BARE,
  { pooler: 'none', tracer: 'opentelemetry', replicas: 'dry run', poolSize: 1, postgres: 19 },
  { pooler: 'none', tracer: 'dd-trace', replicas: 'unusable', poolSize: 10, postgres: 19 },
  { pooler: 'transaction', tracer: 'none', replicas: 'unusable', poolSize: 1, postgres: 19 },
  { pooler: 'transaction', tracer: 'opentelemetry', replicas: 'on', poolSize: 10, postgres: 18 },
  { pooler: 'transaction', tracer: 'dd-trace', replicas: 'dry run', poolSize: 10, postgres: 18 },
  { pooler: 'transaction', tracer: 'dd-trace', replicas: 'on', poolSize: 10, postgres: 19 },
  { pooler: 'session', tracer: 'none', replicas: 'dry run', poolSize: 10, postgres: 19 },
  { pooler: 'session', tracer: 'opentelemetry', replicas: 'unusable', poolSize: 10, postgres: 18 },
  { pooler: 'session', tracer: 'dd-trace', replicas: 'on', poolSize: 1, postgres: 18 },
]

/** OpenTelemetry adds its comment to a copy, which turns a `pg.Query` or a cursor into an ordinary query with any pool. */
export function breaksCursors({ tracer }: Environment): boolean {
  return tracer === 'opentelemetry'
}

/** Names everything but the database server. */
export function nameOf({ pooler, tracer, replicas, poolSize }: Environment): string {
  return [
    pooler === 'none' ? 'direct' : `${pooler} pooler`,
    tracer === 'none' ? 'no tracer' : tracer,
    replicas === 'dry run' ? replicas : `replicas ${replicas}`,
    `pool of ${poolSize}`,
  ].join(' / ')
}
