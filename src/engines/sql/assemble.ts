/** Builds the parts of a database that `close()` ends. A reopening builds them again. */

import { Database } from '../../database/database.ts'
import type { TokenCodec } from '../../modes/sessions/token/codec.ts'
import type { SqlConfig } from './config/config.ts'
import { guaranteeOf } from './config/default-guarantee.ts'
import { dryRunRemedies } from './config/dry-run-remedies.ts'
import { idleAfterMsFor } from './connections/idle-after.ts'
import type { Core, DatabaseTypes, EngineHost, SqlDialect, StatementsOf } from './dialect.ts'
import { Opening } from './send/opening.ts'
import type { CurrentScope } from './sessions/current-scope.ts'

export interface Assembly<T extends DatabaseTypes> {
  /** With the default guarantee filled in. */
  readonly config: SqlConfig<unknown>
  readonly hasDefaultGuarantee: boolean
  readonly dialect: SqlDialect<T>
  readonly database: Core<T>
  readonly statements: StatementsOf<T>
  readonly opening: Opening
}

interface AssemblyOptions<T extends DatabaseTypes> {
  readonly specs: readonly T['spec'][]
  readonly host: EngineHost<T>
  readonly current: CurrentScope<T['session']>
  /** That of an earlier opening. */
  readonly codec: TokenCodec | undefined
}

/** Opens no connection. Throws `ConfigurationError` if the configuration cannot work. */
export function assemble<T extends DatabaseTypes>(
  given: SqlConfig<unknown>,
  dialect: SqlDialect<T>,
  { specs, host, current, codec }: AssemblyOptions<T>,
): Assembly<T> {
  const config = { ...given, guarantee: guaranteeOf(given) }
  const hasDefaultGuarantee = config.guarantee === 'latest'
  const engine = dialect.engine(host)
  const poolIdleMs = Math.max(...specs.map(dialect.poolIdleMs))
  const { idleAfterMs = idleAfterMsFor(poolIdleMs) } = config
  const database: Core<T> = new Database(engine, specs, { ...config, idleAfterMs }, dialect.isRemoteRegion, codec)

  const opening = new Opening(database.clock, database.cluster, () => database.nodes)
  const tableScopes = config.scopes === 'tables'
  const statements = dialect.statements({ executor: database.executor, opening, tableScopes, hasDefaultGuarantee }, database)
  statements.reports.frequentWrites.isInBackground = () => current.isInBackground
  statements.left.callers.isInBackground = () => current.isInBackground
  statements.left.idleMs = poolIdleMs
  statements.checkOut = options => dialect.checkOut({ ...options, statements })
  database.executor.currentSession = () => current.session

  const configured = {
    defersBegin: statements.deferral !== undefined,
    hasStore: 'store' in config && config.store !== undefined,
  }
  const remedies = dryRunRemedies(dialect.dryRunRemedies, configured)
  database.adviceHost = {
    isProxy: false,
    get remedies() {
      return { ...remedies, ...statements.remedies }
    },
    statements: () => statements.reports.reasons.top(),
  }

  return { config, hasDefaultGuarantee, dialect, database, statements, opening }
}
