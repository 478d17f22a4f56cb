/** The proxy's HTTP port: metrics, a health check and the dashboard. */
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { requirePeer } from '../../core/support/require-peer.ts'
import { systemClock } from '../../core/time/clock.ts'
import { settleWithin } from '../../core/time/settle-within.ts'
import { dashboard, toNodeListener } from '../../dashboard/index.ts'
import { prometheus } from '../../observe/index.ts'
import { isLoopback } from '../../proxy/frontend/loopback.ts'
import type { RunningProxy } from '../../proxy/open-proxy.ts'
import { describeError } from '../errors.ts'
import type { Terminal } from '../terminal.ts'
import { PROXY_METRICS } from './proxy-metrics.ts'
import type { Address } from './settings.ts'

/** How long a scrape waits for an idle proxy to ask its servers. A scrape that times out would report the proxy as dead. */
const WAKE_MS = 2_000

type HttpReply = readonly [status: number, text: string, type?: string]

export async function serveHttp(proxy: RunningProxy, { host, port }: Address, terminal: Terminal) {
  const metrics = await metricsOf(proxy)
  const routes = new Map([
    ['/metrics', metrics.scrape],
    ['/health', () => healthOf(proxy, terminal.signal)],
  ])

  const page = dashboard(proxy.db)
  const showPage = toNodeListener(page)
  const server = createServer((request, response) => {
    const route = routes.get(request.url!.split('?')[0]!)
    const named = (request.headers.host ?? 'localhost').replace(/:\d+$|[[\]]/g, '')
    // DNS rebinding: another site can point its own name at 127.0.0.1, and its scripts could then read the answers.
    // A browser always sends `Host`. A request without it, such as HAProxy's check, cannot come from such a script.
    if (isLoopback(host) && !isLoopback(named)) send(response, [403, 'open this port as 127.0.0.1 or localhost\n'])
    else if (route === undefined) showPage(request, response)
    else
      route()
        .catch((error): HttpReply => [500, describeError(error)])
        .then(answer => send(response, answer))
  })

  const close = () => {
    page.close()
    metrics.close()
    server.close().closeAllConnections()
  }

  await once(server.listen(port, host), 'listening').catch(error => {
    close()
    throw new Error(`cannot listen on port ${port} of ${host} (${error.code}); choose another address with --http`)
  })

  if (!isLoopback(host)) terminal.warn(`warning: anybody who can reach ${host} can see the dashboard: it has no authentication`)
  return { url: `http://${host.includes(':') ? `[${host}]` : host}:${(server.address() as AddressInfo).port}/`, close }
}

function send(response: ServerResponse, [status, text, type = 'text/plain; charset=utf-8']: HttpReply): void {
  response.writeHead(status, { 'content-type': type, 'cache-control': 'no-store' }).end(text)
}

/** Whether a new client would be served. Each needs the primary. */
async function healthOf({ db }: RunningProxy, stopping: AbortSignal): Promise<HttpReply> {
  if (stopping.aborted) return [503, 'stopping\n']
  await db.wake?.()
  return db.status().some(node => node.role === 'primary' && node.usable) ? [200, 'ok\n'] : [503, 'no primary\n']
}

async function metricsOf(proxy: RunningProxy): Promise<{ scrape(): Promise<HttpReply>; close(): void }> {
  const client = requirePeer<typeof import('prom-client')>('prom-client', '--http')
  const register = new client.Registry()
  const exporter = await prometheus(proxy.db, { register })

  const metrics = PROXY_METRICS.map(({ name, kind, help, labels, samples }) => ({
    metric: new client[kind]({ name, help, labelNames: labels, registers: [register] }),
    samples,
  }))

  const scrape = async (): Promise<HttpReply> => {
    // An idle process exports nothing about its servers, and the proxy has no canary that would keep it awake.
    await settleWithin(systemClock, WAKE_MS, async () => proxy.db.wake?.())
    for (const { metric, samples } of metrics) {
      metric.reset()
      for (const [value, labels = {}] of samples(proxy)) metric.inc(labels, value)
    }
    return [200, await register.metrics(), register.contentType]
  }

  return { scrape, close: () => exporter.close() }
}
