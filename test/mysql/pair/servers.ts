/** Makes the first two servers of a test cluster replicate from each other. */

import { type Cluster, startMysqlCluster } from '../../../src/testing/index.ts'
import type { MysqlFlavor } from '../../../src/testing/mysql/flavors.ts'
import { FLAVORS } from '../../../src/testing/mysql/flavors.ts'
import { until } from '../../support/database.ts'
import { runAll } from '../open-database.ts'

/** `A` is active at first, and is the configured primary. `THIRD` replicates from it. */
export const [A, B, THIRD] = ['primary', 'replica-1', 'replica-2']

/** Unlike root, these users cannot write on a read-only server. Only `USER` may see a server's source. */
export const [USER, MODEST_USER] = ['shop', 'modest']

/** Each row names the server that has taken the write. */
export const WRITE = 'INSERT INTO t VALUES (?, @@port)'
export const READ = 'SELECT port FROM t WHERE id = ?'

export class Servers {
  readonly cluster: Cluster
  readonly #flavor: MysqlFlavor

  private constructor(cluster: Cluster, flavor: MysqlFlavor) {
    this.cluster = cluster
    this.#flavor = flavor
  }

  /** The servers are an ordinary primary and its replicas until {@link pair} is called. */
  static async start(flavor: MysqlFlavor, replicas: number): Promise<Servers> {
    const cluster = await startMysqlCluster({ flavor, replicas })
    const privileges = flavor === 'mysql' ? 'REPLICATION CLIENT' : 'REPLICA MONITOR, BINLOG MONITOR'
    await runAll(
      cluster,
      A,
      'CREATE TABLE t (id int PRIMARY KEY, port int)',
      `CREATE USER ${USER}, ${MODEST_USER}`,
      `GRANT ALL ON app.* TO ${USER}, ${MODEST_USER}`,
      `GRANT ${privileges} ON *.* TO ${USER}`,
    )
    await cluster.caughtUp()
    return new Servers(cluster, flavor)
  }

  /** Makes `A` replicate from `B`. */
  async pair(): Promise<void> {
    const { continueOwnLog, changeSource, columns } = FLAVORS[this.#flavor]
    const { port, password } = new URL(this.cluster.url(B))
    const source = changeSource({ port: Number(port), user: 'root', password, gtids: true })
    await runAll(this.cluster, A, ...continueOwnLog, source, 'START REPLICA')

    const isConnected = async () => {
      const [status] = await this.cluster.query<Record<string, unknown>>(A, 'SHOW REPLICA STATUS')
      return status![columns.receiving] === 'Yes' && status![columns.source] !== 0
    }
    await until(isConnected, `${A} replicates from ${B}`)
  }

  async setReadOnly(node: string, value: 'ON' | 'OFF'): Promise<void> {
    await this.cluster.query(node, `SET GLOBAL read_only = ${value}`)
  }

  /** Waits until `replica` has all that `source` has now. */
  async untilApplied(source: string, replica: string): Promise<void> {
    const { logged, hasApplied } = FLAVORS[this.#flavor]
    const [end] = await this.cluster.query<{ position: string }>(source, `SELECT ${logged} AS position`)
    const isDone = async () => {
      const [row] = await this.cluster.query<{ done: number }>(replica, `SELECT ${hasApplied} AS done`, [end!.position])
      return row!.done === 1
    }
    await until(isDone, `${replica} has caught up with ${source}`)
  }

  /** The manual's steps. */
  async switchOver(from: string, to: string): Promise<void> {
    await this.setReadOnly(from, 'ON')
    await this.untilApplied(from, to)
    await this.setReadOnly(to, 'OFF')
  }

  /** The node that has a port from {@link READ}. */
  nodeAt(port: unknown): string | undefined {
    return this.cluster.nodes.find(node => new URL(this.cluster.url(node)).port === String(port))
  }
}
