import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { ConfigurationError } from '../../core/support/errors.ts'
import { dashboard, type ShownDatabase, toNodeListener } from '../../dashboard/index.ts'
import { tidemark as onMysql } from '../../engines/mysql/index.ts'
import { tidemark as onPostgres } from '../../engines/postgres/index.ts'
import { errorBudget } from '../../observe/index.ts'
import { engineOf } from '../../verify/engines/index.ts'
import { type Command, EXIT, parse, wholeNumber } from '../command.ts'
import { listenErrorOf, UsageError, usageErrorOf } from '../errors.ts'
import type { Terminal } from '../terminal.ts'

const DEFAULT_PORT = 8090
const LOOPBACK: readonly string[] = ['127.0.0.1', '::1', 'localhost']

const HELP = `Serves the dashboard for a cluster, without an application.

Usage: tidemark dashboard URL… [options]

Connects to each server as the user in its URL (postgres://…, mysql://… or mariadb://…),
and shows its role and replication lag. The page is read-only.

The page shows no reads or writes, because it only counts those of its own process. To see your traffic, mount
dashboard(db) in the application.

The page has no authentication, so it listens on localhost only, unless you set --host.
Set TIDEMARK_SECRET to the application's secret to let the page explain the application's tokens.

Options:
      --port PORT   The port to listen on (default: ${DEFAULT_PORT}; 0 picks a free port)
      --host HOST   The address to listen on (default: 127.0.0.1)
      --name NAME   The database name shown on the page
  -h, --help        Show this help

Press Ctrl-C to stop.`

const OPTIONS = { port: { type: 'string' }, host: { type: 'string' }, name: { type: 'string' } } as const

export const dashboardCommand: Command = {
  name: 'dashboard',
  summary: 'Serve a live dashboard for a cluster',
  help: HELP,
  async run(args, terminal) {
    const { values, positionals: nodes } = parse(args, OPTIONS)
    if (nodes.length === 0) throw new UsageError('Expected the URLs of the servers, such as postgres://user@host:5432/database')

    const port = wholeNumber('--port', values.port, DEFAULT_PORT, 0, 65_535)
    const host = values.host ?? '127.0.0.1'
    const secret = terminal.env.TIDEMARK_SECRET || randomBytes(32).toString('base64url')
    terminal.progress('Querying the servers …')
    const onWarning = (message: string) => terminal.warn(`warning: ${message}`)
    const tidemark = engineOf(nodes[0]!).name === 'postgres' ? onPostgres : onMysql
    const db = await tidemark({
      guarantee: 'read-your-writes',
      name: values.name ?? 'cluster',
      nodes,
      secret,
      logger: { warn: onWarning },
    }).catch(asUsage)
    try {
      await serve(db, { host, port }, terminal)
    } finally {
      await db.close()
    }

    return EXIT.OK
  },
}

async function serve(db: ShownDatabase, { host, port }: { readonly host: string; readonly port: number }, terminal: Terminal) {
  const budget = errorBudget(db)
  const page = dashboard(db, { budget })
  const listener = toNodeListener(page)

  const local = LOOPBACK.includes(host)
  // DNS rebinding: another site can point its own host name at 127.0.0.1, and its scripts could then read this page. So a local
  // server answers only requests that name this machine.
  const server = createServer((request, response) => {
    if (!local || LOOPBACK.includes(hostOf(request.headers.host))) listener(request, response)
    else
      response
        .writeHead(403, { 'content-type': 'text/plain' })
        .end('this page is for this machine only: open it as 127.0.0.1 or localhost')
  })

  try {
    server.listen(port, host)
    await once(server, 'listening').catch(error => Promise.reject(listenErrorOf(error)))
    if (!local) terminal.warn(`warning: anybody who can reach ${host} can see this page: it has no authentication`)
    terminal.print(`Open ${terminal.paint('bold', urlOf(server))}`, 'Press Ctrl-C to stop.')
    if (!terminal.signal.aborted) await once(terminal.signal, 'abort')
  } finally {
    page.close()
    budget.close()
    server.close()
    server.closeAllConnections()
  }
}

/** The host name without the port. */
function hostOf(header = ''): string {
  return header.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
}

function urlOf(server: Server): string {
  const { address, port, family } = server.address() as AddressInfo
  return `http://${family === 'IPv6' ? `[${address}]` : address}:${port}/`
}

/**
 * Throws an error of `tidemark()` again. For a wrong URL, it throws a {@link UsageError}, because the command line is
 * wrong. An error with a `cause` stays as it is: it means that a database does not answer.
 */
function asUsage(error: unknown): never {
  throw error instanceof ConfigurationError && error.cause !== undefined ? error : usageErrorOf(error)
}
