/** Everything between clients that have logged in and the servers. */

import { LRUCache } from 'lru-cache'
import { Database } from '../core/database/database.js'
import { DATABASE_DEFAULTS } from '../core/database/database-config.js'
import type { Observed } from '../core/database/observed.js'
import { PrimaryStatements } from '../core/events/primary-statements.js'
import { fastest } from '../core/routing/fastest.js'
import { primary } from '../core/routing/primary.js'
import { replica } from '../core/routing/replica.js'
import { wait } from '../core/routing/wait.js'
import { systemClock } from '../core/support/clock.js'
import { keepAliveFor } from '../core/support/keep-alive.js'
import { withDefaults } from '../core/support/options.js'
import type { TokenlessGuarantee } from '../core/token/history.js'
import { DEFAULTS, type TidemarkConfig } from '../engines/postgres/config.js'
import { nodeSpecs } from '../engines/postgres/node-specs.js'
import { postgresEngine } from '../engines/postgres/postgres-engine.js'
import { statusOf } from '../engines/postgres/server/status.js'
import { loadParser } from '../engines/postgres/statement/index.js'
import { connectLimitOf } from '../engines/sql/config.js'
import { Catalogs } from './backend/catalogs.js'
import { Connector, type ProxyDatabase } from './backend/connector.js'
import type { Context } from './backend/context.js'
import { proxyEngine } from './backend/engine.js'
import { GiveWay } from './backend/give-way.js'
import { LockWaits } from './backend/lock-waits.js'
import { Secrets } from './backend/secrets.js'
import { ServerList } from './backend/server-list.js'
import { ServerSettings } from './backend/server-settings.js'
import { watchUnusedReplicas } from './backend/unused-replicas.js'
import { ClientSession } from './client/client-session.js'
import type { Login } from './login/open-server.js'
import { ownDriver } from './own-driver.js'
import { Refusal } from './wire/index.js'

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
  readonly shortWay: Readonly<Context['shortWay']>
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
  let giveWay: GiveWay | undefined
  const place = { refuge: () => giveWay?.refuge, onDropped: async () => giveWay?.leave() }
  const parts = { driver, clock: systemClock, waitMs, connectTimeoutMs, pollTimeoutMs, ...place }
  const engine = postgresEngine(driver, systemClock, config, undefined, () => catalogs.main.classifier.invalidate())
  const database: ProxyDatabase = new Database(proxyEngine(engine, parts), specs, config)
  const catalogs: Catalogs = new Catalogs(database, driver, config.latestByTable === true, catalogConnections)
  const connector = new Connector(database, connectLimitOf(config), () => catalogs.connections.makeRoom())
  const secrets = new Secrets(database, connectLimitOf(config))
  const servers = new ServerList(database, specs, driver, connectTimeoutMs)
  const stopWatching = watchUnusedReplicas(database, unusedReplicasMs)
  const statements = new LRUCache<string, PrimaryStatements>({ max: MAX_LOGINS, memoMethod: () => new PrimaryStatements() })
  const context: Context = {
    database,
    connector,
    catalogs,
    serverSettings: new ServerSettings(database),
    lockWaits: new LockWaits(database),
    shortWay: { reads: 0 },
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
  giveWay = new GiveWay(database, catalogs, driver)
  const warn = (message: string) => database.warn(message)
  return {
    db: observed(database),
    shortWay: context.shortWay,
    connect: (login, signal) => connect(context, login, signal),
    secretOf: (query, user) => secrets.ask(query, user),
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

function observed(database: ProxyDatabase): Backend['db'] {
  return {
    name: database.cluster.name,
    system: 'postgresql',
    stats: () => database.stats(),
    status: () => database.status().map(statusOf),
    wake: () => database.wake(),
    explain: (token, options) => database.explain(token, options),
    get waiting() {
      return database.waiting
    },
  }
}
