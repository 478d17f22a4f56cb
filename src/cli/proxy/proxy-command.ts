import { once } from 'node:events'
import type { Logger } from '../../core/events/operator-log.js'
import { ConfigurationError } from '../../core/support/errors.js'
import { LEAST_CATALOG_CONNECTIONS } from '../../proxy/backend/catalogs.js'
import { BACKEND_DEFAULTS } from '../../proxy/backend.js'
import { openProxy, PROXY_DEFAULTS, type RunningProxy } from '../../proxy/open-proxy.js'
import { type Command, EXIT } from '../command.js'
import { describeError, usageErrorOf } from '../errors.js'
import { serveHttp } from './http-port.js'
import { DRAIN_SECONDS, MEGABYTE, settingsOf } from './settings.js'

const HELP = `Serves PostgreSQL's protocol. Replicas answer reads, and no read misses an acknowledged write.

Usage: tidemark proxy URL… [options]

Give the URLs of the primary and its replicas, in any order. Then point the application's URL at the proxy.
The user of the URLs may log in, with the same password.

Options:
      --listen HOST:PORT       Where clients connect (default: ${PROXY_DEFAULTS.host}:${PROXY_DEFAULTS.port})
      --balanced URL           One address in front of several replicas, such as a reader endpoint. May be repeated
      --servers FILE           More URLs, one on each line. "balanced" may stand before one
      --users FILE             More users, in the format of PgBouncer's auth_file
      --auth-query SQL         Ask the primary for other users' secrets. See: tidemark grants --auth-query
      --tls-cert FILE          The proxy's certificate, in PEM. Other machines must then use TLS
      --tls-key FILE           Its key, in PEM
      --allow-plaintext        Let other machines connect without TLS
      --http HOST:PORT         Serve /metrics, /health and the dashboard there, without authentication (default: nowhere)
      --authority URL          Who names the primary: Patroni's REST API, or an address that leads to it (default: nobody)
      --guarantee NAME         latest: each read asks the primary. commit-wait: writes wait for replicas (default: latest)
      --commit-wait-ms N       How long a write waits for replicas at most (default: 100 with commit-wait, else not at all)
      --failover-wait-ms N     How long clients wait for a primary, from the start of an outage (default: 5 s for each client)
      --no-replicas            Send every read to the primary, and count those that a replica could have served
      --wait-ms N              How long a read may wait for a replica to catch up (default: 10, and longer while the primary is busy)
      --by-table               A read waits only for writes to its own tables. Needs: tidemark grants --tables
      --no-defer-begin         Run whole transactions on the primary, also their first reads
      --max-clients N          Refuse further clients (default: ${PROXY_DEFAULTS.maxClients})
      --catalog-connections N  Own connections to further databases (default: ${LEAST_CATALOG_CONNECTIONS}, and one for each ten clients)
      --max-message-mb N       End a client that sends a larger message (default: ${BACKEND_DEFAULTS.maxMessageBytes / MEGABYTE})
      --login-timeout SECONDS  End a login that takes longer (default: ${PROXY_DEFAULTS.loginTimeoutMs / 1_000})
      --drain-timeout SECONDS  How long open transactions may go on after SIGTERM or Ctrl-C (default: ${DRAIN_SECONDS})
  -h, --help                   Show this

Each option has an environment variable, such as TIDEMARK_PROXY_MAX_CLIENTS=100 or TIDEMARK_PROXY_BY_TABLE=true.
TIDEMARK_PROXY_URLS holds the URLs, so that no password stands in the command line. The command line wins.
TIDEMARK_PROXY_SECRET signs tokens. To rotate it, give several with commas: the first signs, and all are accepted.
SIGHUP reads the files of --servers, --users, --tls-cert and --tls-key again.
To switch replicas off or on without a restart, add or remove the line "no-replicas" in the file of --servers, and send SIGHUP.`

const GUARANTEE_LINES = {
  latest: 'The guarantee is latest: each read asks the primary first. To relieve the primary, use --guarantee commit-wait.',
  'commit-wait': 'The guarantee is commit-wait: writes wait for the replicas.',
} as const

const offLines = (offBy: string | undefined) =>
  offBy === undefined ? [] : [`The primary serves every read, because of ${offBy}.`]

export const proxyCommand: Command = {
  name: 'proxy',
  summary: 'Give an application in any language replica reads that miss no write',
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
      starting.then(reload).catch(error => logger.warn(`nothing was reloaded, and the old values stay: ${describeError(error)}`))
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
