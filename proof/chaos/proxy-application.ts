/**
 * The application of a chaos run with `--proxy`. It knows nothing of Tidemark: plain `pg` pools write through one proxy and read
 * through another. The first proxy runs in this process, the second in another application's. So a fault of a process hits the
 * clients of its proxy, too.
 */
import pg from 'pg'
import { openProxy } from '../../src/proxy/open-proxy.ts'
import { postgres } from '../../src/verify/engines/postgres.ts'
import { onOneConnection, readThrough } from '../../src/verify/paths/proxy-paths.ts'
import { type ApplicationConfig, COMMIT_WAIT_MS, TIME_OUTS } from './application.ts'
import { DIALECTS } from './dialects.ts'
import { readAll, type Sender, TIMEOUT_MS, writeAll } from './items.ts'
import type { Done, WorkRequest } from './protocol.ts'
import { occupyRoute, send, serve, workRoute } from './serve.ts'

const dialect = DIALECTS.postgres
/** Longer than the proxy's own time-outs for one node, so that it can try another one. */
const CLIENT_TIMEOUT_MS = 2 * TIMEOUT_MS

/** Starts the proxy and the application. Returns the function that stops both, after they have answered running requests. */
export async function startProxyApplication(
  { nodes, authority, port, flaw, failoverWaitMs }: ApplicationConfig,
  ports: NonNullable<ApplicationConfig['proxyPorts']>,
): Promise<() => Promise<void>> {
  const proxy = await openProxy({
    ...TIME_OUTS,
    failoverWaitMs,
    nodes: nodes.map(({ url }) => url),
    ...(authority && { authority }),
    port: ports.own,
    commitWaitMs: COMMIT_WAIT_MS,
    logger: { warn: () => {} },
  })
  const names = new Map(nodes.map(({ name, url }) => [new URL(url).host, name]))
  const eventual = '-c tidemark.guarantee=eventual'
  const pools = {
    writing: poolAt(proxy.url, ports.own, '-c tidemark.commit_wait=off'),
    waiting: poolAt(proxy.url, ports.own),
    recent: poolAt(proxy.url, ports.other, flaw === 'unfenced' ? eventual : '-c tidemark.guarantee=commit-wait'),
    reading: poolAt(proxy.url, ports.other, flaw === 'unfenced' ? eventual : undefined),
    eventual: poolAt(proxy.url, ports.other, eventual),
  }
  const route = (reading: pg.Pool, writing = pools.writing) =>
    workRoute(
      request => work(request, writing, reading),
      error => ({ certain: postgres.isRefusal(error), possiblyLost: false }),
    )
  const stop = await serve(port, {
    '/latest': route(pools.reading),
    '/commit-wait': route(pools.recent, pools.waiting),
    '/eventual': route(pools.eventual),
    '/occupy/primary': occupyRoute(() => pools.writing.query(dialect.occupy)),
    '/occupy/replica': occupyRoute(() => pools.eventual.query(dialect.occupy)),
    '/loss': (_, response) => send(response, 200, proxy.db.stats().failoverLosses?.last ?? {}),
    '/status': (_, response) =>
      send(
        response,
        200,
        proxy.db.status().map(each => ({ ...each, node: names.get(each.node) })),
      ),
  })
  return async () => {
    await stop()
    await Promise.all(Object.values(pools).map(pool => pool.end()))
    await proxy.close({ drainMs: TIMEOUT_MS })
  }
}

function poolAt(url: string, port: number, options?: string): pg.Pool {
  const connectionString = Object.assign(new URL(url), { port }).href
  const timeOuts = { connectionTimeoutMillis: CLIENT_TIMEOUT_MS, query_timeout: CLIENT_TIMEOUT_MS }
  const pool = new pg.Pool({ connectionString, ssl: false, max: 4, options, ...timeOuts })
  // A server that is killed may send its error right behind an answer, while the pool hands the client on.
  pool.on('connect', client => client.on('error', () => {}))
  return pool.on('error', () => {}) // The pool replaces a broken idle connection.
}

async function work({ reads = [], writes, way }: WorkRequest, writing: pg.Pool, reading: pg.Pool): Promise<Done> {
  if (writes !== undefined)
    return { replaced: await onOneConnection(writing, client => writeAll(senderOf(client), dialect, writes, way)) }
  const read = await readThrough(reading, async client => ({ values: await readAll(senderOf(client), dialect, reads, way) }))
  return { reads: read.values, onReplica: read.onReplica }
}

function senderOf(client: pg.PoolClient): Sender {
  const send: Sender['send'] = (sql, values) => client.query(sql, values)
  return {
    send,
    async transaction(work, readOnly) {
      await client.query(readOnly ? 'BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY' : 'BEGIN')
      const result = await work(send)
      await client.query('COMMIT')
      return result
    },
  }
}
