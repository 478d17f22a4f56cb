import { once } from 'node:events'
import type { Logger } from '../../core/events/operator-log.ts'
import { ConfigurationError } from '../../core/support/errors.ts'
import { LEAST_CATALOG_CONNECTIONS } from '../../proxy/backend/catalogs.ts'
import { BACKEND_DEFAULTS } from '../../proxy/backend.ts'
import { openProxy, PROXY_DEFAULTS, type RunningProxy } from '../../proxy/open-proxy.ts'
import { type Command, EXIT } from '../command.ts'
import { describeError, usageErrorOf } from '../errors.ts'
import { serveHttp } from './http-port.ts'
import { DRAIN_SECONDS, MEGABYTE, settingsOf } from './settings.ts'

const HELP = `Runs a read/write splitting proxy for PostgreSQL. Replicas serve reads, and no read misses an acknowledged write.

Usage: tidemark proxy URL… [options]

Give the URLs of the primary and its replicas, in any order. Then point the application's URL at the proxy.
Clients can log in with the user name and password of those URLs.

Options:
      --listen HOST:PORT       The address to listen on (default: ${PROXY_DEFAULTS.host}:${PROXY_DEFAULTS.port})
      --balanced URL           One address in front of several replicas, such as a reader endpoint. May be repeated
      --servers FILE           More URLs, one per line. Prefix a load-balanced address with "balanced"
      --users FILE             More users, in the format of PgBouncer's auth_file
      --auth-query SQL         Look up other users' password hashes on the primary. See: tidemark grants --auth-query
      --tls-cert FILE          The proxy's certificate, in PEM. Remote clients must then use TLS
      --tls-key FILE           The certificate's private key, in PEM
      --allow-plaintext        Let remote clients connect without TLS
      --http HOST:PORT         Serve /metrics, /health and the dashboard, without authentication (default: off)
      --authority URL          Patroni's REST API, or an address that always points to the primary (default: none)
      --guarantee NAME         latest: each read asks the primary. commit-wait: writes wait for replicas (default: latest)
      --commit-wait-ms N       Maximum time a write waits for replicas (default: 100 with commit-wait, otherwise no wait)
      --failover-wait-ms N     How long clients wait for a primary, from the start of an outage (default: 5 s per client)
      --no-replicas            Send every read to the primary, and count those that a replica could have served
      --wait-ms N              How long a read may wait for a replica to catch up (default: 10, and longer while the primary is busy)
      --by-table               Always read by table, not only while it pays. TIDEMARK_PROXY_BY_TABLE=false: never
      --no-defer-begin         Run whole transactions on the primary, including their first reads
      --max-clients N          Maximum number of client connections (default: ${PROXY_DEFAULTS.maxClients})
      --catalog-connections N  Maximum internal connections to other databases (default: ${LEAST_CATALOG_CONNECTIONS}, plus one per ten clients)
      --max-message-mb N       Disconnect a client that sends a larger message (default: ${BACKEND_DEFAULTS.maxMessageBytes / MEGABYTE})
      --login-timeout SECONDS  Maximum time to complete a login (default: ${PROXY_DEFAULTS.loginTimeoutMs / 1_000})
      --drain-timeout SECONDS  How long open transactions may continue after SIGTERM or Ctrl-C (default: ${DRAIN_SECONDS})
  -h, --help                   Show this help

Each option has an environment variable, such as TIDEMARK_PROXY_MAX_CLIENTS=100 or TIDEMARK_PROXY_BY_TABLE=true.
TIDEMARK_PROXY_URLS holds the URLs, which keeps passwords off the command line. Arguments override variables.
TIDEMARK_PROXY_SECRET signs tokens. To rotate it, give a comma-separated list: the first signs, and all are accepted.
SIGHUP reloads the --servers, --users, --tls-cert and --tls-key files.
To switch replicas off or on without a restart, add or remove the line "no-replicas" in the --servers file, and send SIGHUP.`

const GUARANTEE_LINES = {
  latest:
    'The guarantee is latest: each read first queries the position of the primary. To offload the primary further, use --guarantee commit-wait.',
  'commit-wait': 'The guarantee is commit-wait: writes wait for the replicas.',
} as const

const offLines = (offBy: string | undefined) =>
  offBy === undefined ? [] : [`The primary serves every read, because of ${offBy}.`]

export const proxyCommand: Command = {
  name: 'proxy',
  summary: 'Run a read/write splitting proxy for applications in any language',
  help: HELP,
  async run(args, terminal) {
    const logger: Logger = { info: message => terminal.warn(message), warn: message => terminal.warn(`warning: ${message}`) }
    const settings = () => settingsOf(args, terminal.env, logger.warn)
    const { options, offBy, http, drainMs } = settings()
    terminal.signal.throwIfAborted()
    const starting = openProxy({ ...options, logger })

    const reload = async (started: RunningProxy) => {
      const next = settings()
      const changes = await started.reload(next.options)
      terminal.print(`Reloaded${changes.length === 0 ? '' : `: ${changes.join('; ')}`}.`, ...offLines(next.offBy))
    }

    terminal.onHangUp = () => {
      if (terminal.signal.aborted) return
      starting
        .then(reload)
        .catch(error => logger.warn(`nothing was reloaded, and the previous values remain in effect: ${describeError(error)}`))
    }

    const proxy = await starting.catch(error => {
      // With a cause, a server has not answered. The command line may be right.
      throw error instanceof ConfigurationError && error.cause !== undefined ? error : usageErrorOf(error)
    })

    let page: Awaited<ReturnType<typeof serveHttp>> | undefined
    try {
      page = http && (await serveHttp(proxy, http, terminal))
      terminal.print(
        `Listening on ${proxy.host}:${proxy.port}`,
        ...(page ? [`Dashboard, /metrics and /health: ${page.url}`] : []),
        `${GUARANTEE_LINES[options.guarantee ?? 'latest']} Replicas are ${offBy === undefined ? 'on' : 'off'}.`,
        ...offLines(offBy),
      )
      if (!terminal.signal.aborted) await once(terminal.signal, 'abort')
      terminal.print(`Stopping. Open transactions have ${drainMs / 1_000} s to end.`)
    } finally {
      await proxy.close({ drainMs })
      page?.close()
    }

    return EXIT.OK
  },
}
