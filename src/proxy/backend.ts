/** Everything between clients that have logged in and the servers. */
import { Database } from '../core/database/database.js'
import type { Observed } from '../core/database/observed.js'
import { primary } from '../core/routing/primary.js'
import { replica } from '../core/routing/replica.js'
import { wait } from '../core/routing/wait.js'
import { systemClock } from '../core/support/clock.js'
import { keepAliveFor } from '../core/support/keep-alive.js'
import { withDefaults } from '../core/support/options.js'
import type { TokenlessGuarantee } from '../core/token/history.js'
import { DEFAULTS, type TidemarkConfig } from '../engines/postgres/config.js'
import { loadDriver } from '../engines/postgres/driver/driver.js'
import { nodeSpecs } from '../engines/postgres/node-specs.js'
import { postgresEngine } from '../engines/postgres/postgres-engine.js'
import { statusOf } from '../engines/postgres/server/status.js'
import { tellDifferences } from '../engines/postgres/server/tell-differences.js'
import { loadParser } from '../engines/postgres/statement/index.js'
import { Catalogs } from './backend/catalogs.js'
import { Connector, type ProxyDatabase } from './backend/connector.js'
import type { Context } from './backend/context.js'
import { proxyEngine } from './backend/engine.js'
import { ClientSession } from './client/client-session.js'
import type { Login } from './login/open-server.js'
import { Refusal } from './wire/index.js'

export const BACKEND_DEFAULTS = Object.freeze({ deferBegin: true, waitMs: 10, maxMessageBytes: 256 * 2 ** 20 })

type Shared = 'name' | 'authority' | 'monitor' | 'logger' | 'latestByTable' | 'waitForCatalog' | 'commitWaitMs' | 'secret'
type Limits = 'pollIntervalMs' | 'pollTimeoutMs' | 'connectTimeoutMs'

export interface BackendOptions extends Pick<TidemarkConfig, Shared | Limits> {
  /** The servers' URLs, in any order. */
  readonly nodes: readonly string[]
  /** The guarantee of clients that choose none. Default `latest`. */
  readonly guarantee?: TokenlessGuarantee | undefined
  /** Whether the proxy answers BEGIN itself, so that a transaction's first reads may run on replicas. Default true. */
  readonly deferBegin?: boolean | undefined
  /** How long a read may wait for a replica that is expected to catch up by then. Default 10. */
  readonly waitMs?: number | undefined
  /** A client that sends a longer message is closed. Default 256 MiB. */
  readonly maxMessageBytes?: number | undefined
}

export interface Backend {
  /** For metrics and the dashboard. */
  readonly db: Observed & Pick<ProxyDatabase, 'explain'>
  /** Opens the client's connection to the primary. Rejects with a {@link Refusal}. */
  connect(login: Login, signal: AbortSignal): Promise<ClientSession>
  warn(message: string): void
  /** End the sessions first. */
  close(): Promise<void>
}

const NO_REPLICATION = new Refusal({
  code: '0A000',
  message: 'the proxy does not pass replication connections on',
  hint: 'Connect to the server itself.',
})

/** Resolves when each server has been asked once. Rejects with `ConfigurationError` when none can be used. */
export async function openBackend(options: BackendOptions): Promise<Backend> {
  const { deferBegin, waitMs, maxMessageBytes, ...shared } = withDefaults(BACKEND_DEFAULTS, options)
  const driver = await loadDriver()
  const { guarantee = 'latest' } = options
  const config: TidemarkConfig = { ...shared, guarantee, ladder: [replica(), wait({ budgetMs: waitMs }), primary()] }
  const specs = nodeSpecs(config, driver)
  const engine = postgresEngine(driver, systemClock, config, undefined, () => catalogs.main.classifier.invalidate())
  const database: ProxyDatabase = new Database(proxyEngine(engine), specs, config)
  const catalogs: Catalogs = new Catalogs(database, driver, config.latestByTable === true)
  const connector = new Connector(database, config.connectTimeoutMs ?? DEFAULTS.connectTimeoutMs)
  const context: Context = {
    database,
    connector,
    catalogs,
    guarantee,
    hasSecret: config.secret !== undefined,
    deferBegin,
    maxMessageBytes,
    waitForCatalog: config.waitForCatalog === true,
  }
  const close = () => {
    catalogs.close()
    return database.close()
  }
  await keepAliveFor(systemClock, Promise.all([database.start(), loadParser()])).catch(async error => {
    await close()
    throw error
  })
  const warn = (message: string) => database.warn(message)
  tellDifferences(database.cluster, warn)
  return { db: observed(database), connect: (login, signal) => connect(context, login, signal), warn, close }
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
