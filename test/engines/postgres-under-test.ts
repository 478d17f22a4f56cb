/** PostgreSQL, for the engine contract: real servers, the primary behind a proxy that can lose its answers; and the same through PgBouncer. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import pg from 'pg'
import { systemClock } from '../../src/core/time/clock.ts'
import type { Executor } from '../../src/database/executor.ts'
import type { PostgresNodeSpec } from '../../src/engines/postgres/config.ts'
import type { Lease } from '../../src/engines/postgres/connections/application/lease.ts'
import type { PostgresNode } from '../../src/engines/postgres/connections/postgres-node.ts'
import { nodeSpecs } from '../../src/engines/postgres/node-specs.ts'
import { postgresEngine } from '../../src/engines/postgres/postgres-engine.ts'
import { Statements } from '../../src/engines/postgres/send/statements.ts'
import { CatalogClassifier } from '../../src/engines/postgres/statement/catalog-classifier.ts'
import { loadParser } from '../../src/engines/postgres/statement/index.ts'
import { Opening } from '../../src/engines/sql/send/opening.ts'
import {
  type Cluster,
  type ContractClient,
  type ContractCluster,
  type EngineUnderTest,
  startCluster,
} from '../../src/testing/index.ts'
import { portOf, until, withPort } from '../support/database.ts'
import { type PgBouncer, startPgBouncer } from '../support/pgbouncer.ts'
import { promoteBesidePrimary } from '../support/promotion.ts'
import { type TcpProxy, tcpProxy } from '../support/tcp-proxy.ts'

const run = promisify(execFile)
const HELD_BACK_MS = 3_600_000
const NAME = 'tidemark-contract'

export const postgresUnderTest = underTest('PostgreSQL')

/** Each server is reached through a pooler of its own, in transaction mode. */
export const pooledUnderTest = underTest('PostgreSQL through PgBouncer', { isPooled: true })

function underTest(name: string, { isPooled = false } = {}): EngineUnderTest<Lease, PostgresNodeSpec, PostgresNode> {
  return {
    name,
    capabilities: {
      restart: true,
      rebuild: true,
      promotion: true,
      history: true,
      asynchronousCommit: true,
      boundary: true,
      unknownPosition: true,
      balanced: true,
      lostAnswer: true,
      silence: true,
      connectionCount: isPooled ? 'a pooler has as many connections as it wants' : true,
    },
    async start() {
      await loadParser()
      const cluster = await startCluster({ replicas: 2 })
      await cluster.query('primary', 'CREATE TABLE pairs (key text PRIMARY KEY, value text)')
      await cluster.caughtUp()
      const poolers = isPooled ? await Promise.all(cluster.urls.map(url => startPgBouncer(url))) : []
      const urls = isPooled ? poolers.map(({ url }) => url) : cluster.urls
      const [primary, ...replicas] = urls.map(portOf)
      return new PostgresContractCluster(
        cluster,
        poolers,
        replicas,
        await tcpProxy(primary!),
        await tcpProxy(replicas[0]!, connection => replicas[connection % replicas.length]!),
      )
    },
  }
}

class PostgresContractCluster implements ContractCluster<Lease, PostgresNodeSpec, PostgresNode> {
  readonly primary = 'primary'
  readonly replicas = ['replica-1', 'replica-2'] as const
  readonly engine = postgresEngine(pg, systemClock, { connectTimeoutMs: 10_000 })
  readonly #cluster: Cluster
  readonly #poolers: readonly PgBouncer[]
  /** Where the replicas are reached. */
  readonly #ports: readonly number[]
  readonly #primaryProxy: TcpProxy
  readonly #balancer: TcpProxy
  readonly #clients = new Set<CatalogClassifier>()
  readonly #paused = new Set<string>()
  readonly #isolated = new Set<string>()

  constructor(
    cluster: Cluster,
    poolers: readonly PgBouncer[],
    ports: readonly number[],
    primaryProxy: TcpProxy,
    balancer: TcpProxy,
  ) {
    this.#cluster = cluster
    this.#poolers = poolers
    this.#ports = ports
    this.#primaryProxy = primaryProxy
    this.#balancer = balancer
  }

  spec(node: string): PostgresNodeSpec {
    const port =
      node === this.primary ? this.#primaryProxy.port : this.#ports[(this.replicas as readonly string[]).indexOf(node)]!
    return specOf({ name: node, url: withPort(this.#cluster.url(node), port) })
  }

  balanced(): PostgresNodeSpec {
    return specOf({ name: 'readers', url: withPort(this.#cluster.url('replica-1'), this.#balancer.port), balanced: true })
  }

  client(executor: Executor<Lease, PostgresNode>): ContractClient {
    const { context } = executor
    const classifier = new CatalogClassifier({
      cluster: context.cluster,
      nodes: () => [...context.nodes.values()],
      clock: systemClock,
      tableScopes: false,
      log: context.log,
    })
    this.#clients.add(classifier)
    const statements = new Statements({
      executor,
      classifier,
      opening: new Opening(systemClock, context.cluster, () => []),
      tableScopes: false,
      waitForCatalog: true,
    })
    return {
      async write(session, key, value, { asynchronous = false } = {}) {
        // A function, so that the setting and the write are one statement with its own commit.
        const commit = asynchronous ? 'off' : 'on'
        const text = `WITH setting AS (SELECT set_config('synchronous_commit', $3, true)) INSERT INTO pairs SELECT $1, $2 FROM setting ON CONFLICT (key) DO UPDATE SET value = excluded.value`
        await statements.run(session, text, [key, value, commit])
      },
      async read(scope, key, options) {
        const { rows } = await statements.run(scope, 'SELECT value FROM pairs WHERE key = $1', [key], options)
        return rows[0]?.value as string | undefined
      },
    }
  }

  async show(node: string, key: string): Promise<string | undefined> {
    const rows = await this.#cluster.query<{ value: string }>(node, 'SELECT value FROM pairs WHERE key = $1', [key])
    return rows[0]?.value
  }

  async pause(node: string): Promise<void> {
    await this.#cluster.pause(node)
    this.#paused.add(node)
  }

  async resume(node: string): Promise<void> {
    this.#paused.delete(node)
    await this.#cluster.resume(node)
  }

  async caughtUp(node?: string): Promise<void> {
    for (const each of node === undefined ? this.replicas : [node])
      if (!this.#paused.has(each)) await this.#cluster.caughtUp(each)
  }

  hang({ connection }: Lease): Promise<unknown> {
    // The server is to notice when nobody is there any more.
    const noticed = connection.query("SET client_connection_check_interval = '50ms'")
    return Promise.all([noticed, connection.query('SELECT pg_sleep(3600)')])
  }

  restart(node: string): Promise<void> {
    return this.#cluster.restart(node)
  }

  async rebuild(node: string, meanwhile: () => Promise<void>): Promise<void> {
    const [row] = await this.#cluster.query<{ data_directory: string }>(node, 'SHOW data_directory')
    const directory = row!.data_directory
    await this.#cluster.stop(node)
    await run('cp', ['-a', directory, `${directory}.older`])
    await this.#cluster.start(node)
    await this.#cluster.caughtUp()
    await meanwhile()
    // From here on the replica applies nothing, so it stays as old as the copy.
    await this.#cluster.lag(node, HELD_BACK_MS)
    await this.#cluster.stop(node)
    await run('rm', ['-rf', directory])
    await run('mv', [`${directory}.older`, directory])
    await this.#cluster.start(node)
  }

  isolate(node: string): Promise<void> {
    this.#isolated.add(node)
    return this.#cluster.pauseReceiver(node)
  }

  async promote(node: string): Promise<void> {
    if (!this.#isolated.has(node)) return promoteBesidePrimary(this.#cluster, node)

    // A replica that was isolated later may have more of the log than this one, and could not follow it.
    await this.#cluster.promote(node)
    for (const other of this.#cluster.replicas) await this.#cluster.rejoin(other)
  }

  async toBoundary(): Promise<void> {
    await this.#cluster.query('primary', 'SELECT pg_switch_wal()')
  }

  async unsay(node: string): Promise<void> {
    await this.#cluster.pauseReceiver(node)
    await until(async () => (await this.#cluster.query(node, 'SELECT 1 FROM pg_stat_wal_receiver')).length === 0, 'no receiver')
  }

  async resay(node: string): Promise<void> {
    await this.#cluster.resumeReceiver(node)
    await this.#cluster.caughtUp(node)
  }

  async deafen(): Promise<void> {
    this.#primaryProxy.deaf = true
  }

  async disconnect(): Promise<void> {
    this.#primaryProxy.cut()
    this.#primaryProxy.deaf = false
  }

  freeze(node: string): Promise<void> {
    return this.#cluster.freeze(node)
  }

  thaw(node: string): Promise<void> {
    return this.#cluster.thaw(node)
  }

  async connections(node: string): Promise<number> {
    const count = 'SELECT count(*)::int AS n FROM pg_stat_activity WHERE application_name = $1'
    return (await this.#cluster.query<{ n: number }>(node, count, [NAME]))[0]!.n
  }

  async close(): Promise<void> {
    for (const classifier of this.#clients) classifier.stop()
    const all = [this.#primaryProxy, this.#balancer, ...this.#poolers, this.#cluster]
    await Promise.all(all.map(each => each.close()))
  }
}

function specOf(node: { name: string; url: string; balanced?: boolean }): PostgresNodeSpec {
  return nodeSpecs({ nodes: [node], pool: { application_name: NAME } })[0]!
}
