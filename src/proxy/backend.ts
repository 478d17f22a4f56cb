/**
 * Everything between clients that have logged in and the servers.
 *
 * `src/proxy` is an engine without a pool: each client owns its sockets.
 *
 * - **A read uses only a socket of the incarnation that the core has judged** (`backend/engine.ts`). The
 *   monitor confirms each new socket: a client's user may lack the privileges (`backend/socket-check.ts`).
 * - **Behind a balanced address**, the proxy has its own connection to each server. Its answer counts
 *   for a client's socket to the same postmaster, if it was asked for after that socket was opened
 *   (`backend/balanced.ts`).
 * - **The proxy's own connections vacate a locked database.** It sees a database's lock in `pg_locks`, whoever wants
 *   to drop or copy it (`backend/vacate-database.ts`).
 * - **A client changes servers only while no answer is outstanding** (`client/route/router.ts`). Writes pass
 *   once, untouched. A replica's answer is held until it is whole or long, so another server can take over.
 * - **The fast path is the usual path without its waits** (`client/route/replica-read.ts`). A known read on a ready
 *   connection calls both halves of `Reading`, and makes no promise. A separate implementation would need a
 *   second copy of every check. Verdicts on texts and settings stand until something changes them; the
 *   fence and the ladder are judged for each read.
 * - **Settings are asked of the primary's session, not inferred** (`client/state/session-state.ts`).
 *   Statements and reloads only say when to ask again. No view lists custom settings, so the analysis
 *   of each read names them. A session's answer counts again when the same SETs follow the same values
 *   (`client/state/earlier-answers.ts`).
 * - **A transaction that has only read can move** (`client/state/transaction.ts`). The primary gets the BEGIN
 *   before the first read, which fixes `now()`, and its answer is awaited. Local settings are made on the
 *   primary and asked for there. Carrying them would spare the primary four small statements, but
 *   PostGraphile computes their names, and those cannot be listed later.
 * - **A read is prepared where it runs** (`client/state/prepared-statements.ts`), behind the client's fence. A
 *   copy names the parameter types of the original, and must have its columns (`backend/wire/outbox.ts`). The
 *   primary gets the open statements before it runs anything, since SQL can name them.
 * - **A busy client is not idle.** While replicas serve it, the primary gets a Sync now and then
 *   (`client/heartbeat.ts`). While those are answered, the proxy answers the client's pings.
 * - **One gate holds every message that may tell of a commit** (`client/state/commit-gate.ts`), for commit
 *   wait and for tokens.
 * - **Nothing is served without a living session on the primary**, where an operator locks a user out.
 *
 * **Known limit:** another program changes a function so that it makes a setting. For a second, a replica
 * may run it.
 */

import { LRUCache } from 'lru-cache'
import { PrimaryStatements } from '../core/events/primary-statements.ts'
import type { TokenlessGuarantee } from '../core/position/guarantee.ts'
import { fastest } from '../core/routing/fastest.ts'
import { primary } from '../core/routing/primary.ts'
import { withDefaults } from '../core/support/options.ts'
import { systemClock } from '../core/time/clock.ts'
import { keepAliveFor } from '../core/time/keep-alive.ts'
import { Database } from '../database/database.ts'
import { DATABASE_DEFAULTS } from '../database/database-config.ts'
import type { Observed } from '../database/observed.ts'
import { DEFAULTS, type TidemarkConfig } from '../engines/postgres/config.ts'
import { refuseBalancingPgpool } from '../engines/postgres/connections/identify/server-checks.ts'
import { nodeSpecs } from '../engines/postgres/node-specs.ts'
import { postgresEngine } from '../engines/postgres/postgres-engine.ts'
import { logRefusals } from '../engines/postgres/server/settings/log-differences.ts'
import { statusOf } from '../engines/postgres/server/status.ts'
import { loadParser } from '../engines/postgres/statement/index.ts'
import { connectLimitOf } from '../engines/sql/config/config.ts'
import { replica } from '../modes/strategies/replica.ts'
import { wait } from '../modes/strategies/wait.ts'
import { Catalogs } from './backend/catalogs.ts'
import { Connector, type ProxyDatabase } from './backend/connector.ts'
import type { Context } from './backend/context.ts'
import { proxyEngine } from './backend/engine.ts'
import { LockWaits } from './backend/lock-waits.ts'
import { Secrets } from './backend/secrets.ts'
import { ServerList } from './backend/server-list.ts'
import { ServerSettings } from './backend/server-settings.ts'
import { watchUnusedReplicas } from './backend/unused-replicas.ts'
import { DatabaseVacater } from './backend/vacate-database.ts'
import { ClientSession } from './client/client-session.ts'
import type { Login } from './login/open-server.ts'
import { ownDriver } from './own-driver.ts'
import { Refusal } from './wire/index.ts'

export const BACKEND_DEFAULTS = Object.freeze({ deferBegin: true, waitMs: 10, maxMessageBytes: 256 * 2 ** 20 })

type Shared =
  | 'primary'
  | 'name'
  | 'authority'
  | 'monitor'
  | 'logger'
  | 'latestByTable'
  | 'waitForCatalog'
  | 'commitWaitMs'
  | 'failoverWaitMs'
  | 'useReplicas'
  | 'secret'
type Limits = 'pollIntervalMs' | 'pollTimeoutMs' | 'connectTimeoutMs' | 'idleAfterMs'

export interface ServerUrls {
  /** The servers' URLs, in any order. */
  readonly nodes: readonly string[]
  /** URLs that lead to several replicas each. Default: none. */
  readonly balanced?: readonly string[] | undefined
}

export interface BackendOptions extends ServerUrls, Pick<TidemarkConfig, Shared | Limits> {
  /** How many connections the proxy keeps for the catalogs of further databases. Default: 4, and one for each ten clients. */
  readonly catalogConnections?: number | undefined
  /** The log says why when replicas have served no read for this long. Default 30 000. */
  readonly unusedReplicasMs?: number | undefined
  /** The guarantee of clients that choose none. Default `latest`. */
  readonly guarantee?: TokenlessGuarantee | undefined
  /** Whether the proxy answers BEGIN itself, so that a transaction's first reads may run on replicas. Default true. */
  readonly deferBegin?: boolean | undefined
  /** How long a read may wait for a replica that is expected to catch up by then. Default: 10, and longer while the primary is busy. */
  readonly waitMs?: number | undefined
  /** A client that sends a longer message is closed. Default 256 MiB. */
  readonly maxMessageBytes?: number | undefined
}

export interface Backend {
  /** For metrics and the dashboard. */
  readonly db: Observed & Pick<ProxyDatabase, 'explain'>
  readonly fastPath: Readonly<Context['fastPath']>
  /** The counts of {@link Context.countFailure}, by SQLSTATE. */
  readonly failures: ReadonlyMap<string, number>
  /** Opens the client's connection to the primary. Rejects with a {@link Refusal}. */
  connect(login: Login, signal: AbortSignal): Promise<ClientSession>
  /** Runs a query for a user's secret on the primary. One call at a time. */
  secretOf(query: string, user: string): Promise<string | undefined>
  /** See {@link ServerList.replace}. */
  replaceServers(urls: ServerUrls): Promise<string[]>
  /** Returns whether that is a change. */
  switchReplicas(isOn: boolean): boolean
  warn(message: string): void
  /** End the sessions first. */
  close(): Promise<void>
}

/** For so many pairs of a user and a database, the statements on the primary are kept. */
const MAX_LOGINS = 200

const NO_REPLICATION = new Refusal({
  code: '0A000',
  message: 'the proxy does not pass replication connections on',
  hint: 'Connect to the server itself.',
})

/** Resolves when each server has been asked once. Rejects with `ConfigurationError` when none can be used. */
export async function openBackend(options: BackendOptions): Promise<Backend> {
  const { deferBegin, waitMs, maxMessageBytes, catalogConnections, unusedReplicasMs, nodes, balanced, ...shared } = withDefaults(
    BACKEND_DEFAULTS,
    options,
  )

  const driver = ownDriver()
  const { guarantee = 'latest' } = options
  const ladder = options.waitMs === undefined ? [fastest()] : [replica(), wait({ budgetMs: waitMs }), primary()]
  const config: TidemarkConfig = { ...shared, guarantee, ladder }
  const specsOf = (urls: ServerUrls) =>
    nodeSpecs({ ...config, nodes: [...urls.nodes, ...(urls.balanced ?? []).map(url => ({ url, balanced: true }))] }, driver)
  const specs = specsOf(options)
  const { connectTimeoutMs = DEFAULTS.connectTimeoutMs, pollTimeoutMs = DATABASE_DEFAULTS.pollTimeoutMs } = config
  let vacater: DatabaseVacater | undefined
  const place = { refuge: () => vacater?.refuge, onDropped: async () => vacater?.leave() }
  const parts = { driver, clock: systemClock, waitMs, connectTimeoutMs, pollTimeoutMs, ...place }
  const engine = postgresEngine(driver, systemClock, config, undefined, () => catalogs.main.classifier.doubtTables())
  const database: ProxyDatabase = new Database(proxyEngine(engine, parts), specs, config)
  const catalogs: Catalogs = new Catalogs(database, driver, catalogConnections)
  const connector = new Connector(database, connectLimitOf(config), () => catalogs.connections.makeRoom())
  const secrets = new Secrets(database, connectLimitOf(config))
  const servers = new ServerList(database, specs, driver, connectTimeoutMs)
  const stopWatching = watchUnusedReplicas(database, unusedReplicasMs)
  const statements = new LRUCache<string, PrimaryStatements>({ max: MAX_LOGINS, memoMethod: () => new PrimaryStatements() })
  const remedies = deferBegin ? undefined : { transaction: 'Remove --no-defer-begin, which keeps them on the primary.' }
  database.adviceHost = { isProxy: true, remedies, statements: () => [...statements.values()].flatMap(each => each.top()) }
  const failures = new Map<string, number>()

  const context: Context = {
    database,
    connector,
    catalogs,
    serverSettings: new ServerSettings(database),
    lockWaits: new LockWaits(database),
    fastPath: { reads: 0 },
    writes: { certain: 0, uncertain: 0 },
    countFailure: code => void failures.set(code, (failures.get(code) ?? 0) + 1),
    statementsOf: login => statements.memo(`${login.user}\0${login.database}`),
    guarantee,
    hasSecret: config.secret !== undefined,
    deferBegin,
    maxMessageBytes,
    waitForCatalog: config.waitForCatalog === true,
  }

  const close = () => {
    stopWatching()
    secrets.close()
    catalogs.close()
    return database.close()
  }

  await keepAliveFor(systemClock, Promise.all([database.start(), loadParser()])).catch(async error => {
    await close()
    throw error
  })

  vacater = new DatabaseVacater(database, catalogs, driver)
  logRefusals(database.cluster, message => database.warn(message))
  try {
    refuseBalancingPgpool(database.nodes.map(({ own }) => own))
  } catch (error) {
    await close()
    throw error
  }

  const warn = (message: string) => database.warn(message)
  return {
    db: observed(context),
    failures,
    fastPath: context.fastPath,
    connect: (login, signal) => connect(context, login, signal),
    secretOf: (query, user) => secrets.lookUp(query, user),
    replaceServers: urls => servers.replace(specsOf(urls)),
    switchReplicas: isOn => database.switchReplicas(isOn),
    warn,
    close,
  }
}

async function connect(context: Context, login: Login, signal: AbortSignal): Promise<ClientSession> {
  if (!/^(false|off|no|0)$/i.test(login.parameters.get('replication') ?? 'off')) throw NO_REPLICATION
  const session = new ClientSession(context, login)
  await session.open(signal).catch(error => {
    session.destroy()
    throw error
  })
  return session
}

function observed({ database, writes }: Context): Backend['db'] {
  return {
    name: database.cluster.name,
    system: 'postgresql',
    stats() {
      const stats = database.stats()
      return { ...stats, writes: { ...stats.writes, ...writes } }
    },
    status: () => database.status().map(statusOf),
    dryRunResult: () => database.dryRunResult(),
    lowOffload: () => database.lowOffload(),
    wake: () => database.wake(),
    explain: (token, options) => database.explain(token, options),
    get waiting() {
      return database.waiting
    },
  }
}
