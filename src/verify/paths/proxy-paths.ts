/**
 * Tests `tidemark proxy`. Plain `pg` clients write through one proxy and read through another. They carry no token, and the
 * proxies share nothing.
 */
import type pg from 'pg'
import type { TokenlessGuarantee } from '../../core/position/guarantee.ts'
import { loadDriver } from '../../engines/postgres/driver/driver.ts'
import { openProxy, type RunningProxy } from '../../proxy/open-proxy.ts'
import type { Client, Path, Seen } from '../path.ts'
import { QUERY_TIMEOUT_MS } from '../raw-nodes.ts'
import { UNDISTURBED } from '../routers.ts'
import type { PathContext } from './path-context.ts'

/** The most connections to each proxy. Each of them takes one connection on every server. */
const MAX_CONNECTIONS = 2

export class Proxies {
  readonly #context: PathContext
  readonly #guarantee: TokenlessGuarantee
  readonly #proxies: RunningProxy[] = []
  readonly #pools: pg.Pool[] = []
  /** The run's name for each node, by the name that the proxies use. */
  readonly #names: ReadonlyMap<string, string>

  constructor(context: PathContext, guarantee: TokenlessGuarantee = 'latest') {
    const { engine, nodes } = context.target
    this.#context = context
    this.#guarantee = guarantee
    this.#names = new Map(nodes.map(({ name, url }) => [engine.nodesOf([url])[0]!.name, name]))
  }

  /** Starts both proxies on free ports of 127.0.0.1. Throws the errors of `openProxy`. */
  async start(): Promise<void> {
    const { Pool } = await loadDriver()
    const nodes = this.#context.target.nodes.map(({ url }) => url)
    while (this.#proxies.length < 2) {
      const proxy = await openProxy({ ...UNDISTURBED, nodes, port: 0, guarantee: this.#guarantee })
      this.#proxies.push(proxy)
      // `ssl`: PGSSLMODE is meant for the servers.
      const pool = new Pool({ connectionString: proxy.url, ssl: false, max: MAX_CONNECTIONS, query_timeout: QUERY_TIMEOUT_MS })
      pool.on('error', () => {}) // The pool replaces a broken idle connection.
      this.#pools.push(pool)
    }
  }

  path(name: string): Path {
    return { name, asked: this.#guarantee, readsOthers: true, client: index => this.#client(index) }
  }

  async close(): Promise<void> {
    await Promise.all(this.#pools.map(pool => pool.end()))
    await Promise.all(this.#proxies.map(proxy => proxy.close()))
  }

  #client(index: number): Client {
    const [writing, reading] = [this.#pools[index % 2]!, this.#pools[1 - (index % 2)]!]
    return {
      write: async (key, value) => ({ prev: (await writing.query(this.#context.scratch.write, [key, value])).rows[0].prev }),
      read: key => this.#read(reading, key),
    }
  }

  async #read(pool: pg.Pool, key: string): Promise<Seen> {
    const { rows, node } = await readThrough(pool, client => client.query(this.#context.scratch.read, [key]))
    const outcome = {
      node: this.#names.get(node) ?? node,
      rung: 'replica',
      guarantee: this.#guarantee,
      possiblyLost: false,
    } as const
    return { value: rows[0]?.value ?? null, outcome: { ...outcome, stalenessMs: undefined } }
  }
}

/** Runs `read` on one connection to a proxy, and then asks the proxy which server has answered. */
export async function readThrough<Result extends object>(
  pool: pg.Pool,
  read: (client: pg.PoolClient) => Promise<Result>,
): Promise<Result & { readonly node: string; readonly onReplica: boolean }> {
  return onOneConnection(pool, async client => {
    const result = await read(client)
    // For example: "replica db-2:5432: a read".
    const [role, node = ''] = String((await client.query('SHOW tidemark.last')).rows[0]['tidemark.last']).split(/:? /)
    return { ...result, node, onReplica: role === 'replica' }
  })
}

/** Checks a connection out for `work`. After an error the connection is closed, since it may be in a transaction. */
export async function onOneConnection<Result>(pool: pg.Pool, work: (client: pg.PoolClient) => Promise<Result>): Promise<Result> {
  const client = await pool.connect()
  const ignore = () => {} // A broken connection also fails the query.
  client.on('error', ignore)
  try {
    const result = await work(client)
    client.off('error', ignore).release()
    return result
  } catch (error) {
    client.release(true)
    throw error
  }
}
