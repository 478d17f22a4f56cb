/** MySQL and MariaDB, for the engine contract: real servers, the primary behind a proxy that can lose its answers. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import mysql, { type RowDataPacket } from 'mysql2'
import { systemClock } from '../../src/core/time/clock.ts'
import { type MysqlNodeSpec, nodeSpecs } from '../../src/engines/mysql/config.ts'
import type { Lease } from '../../src/engines/mysql/connections/application/lease.ts'
import type { MysqlNode } from '../../src/engines/mysql/connections/mysql-node.ts'
import { mysqlEngine } from '../../src/engines/mysql/mysql-engine.ts'
import { Statements } from '../../src/engines/mysql/send/statements.ts'
import { Opening } from '../../src/engines/sql/send/opening.ts'
import { type ContractCluster, type EngineUnderTest, type MysqlFlavor, startMysqlCluster } from '../../src/testing/index.ts'
import { portOf, withPort } from '../support/database.ts'
import { tcpProxy } from '../support/tcp-proxy.ts'

const run = promisify(execFile)
const REPLICAS = ['replica-1', 'replica-2'] as const

export function mysqlUnderTest(flavor: MysqlFlavor): EngineUnderTest<Lease, MysqlNodeSpec, MysqlNode> {
  return {
    name: flavor,
    capabilities: {
      restart: true,
      rebuild: true,
      promotion: true,
      history: true,
      asynchronousCommit: 'it is a setting of the whole server',
      boundary: 'a GTID is always a whole transaction',
      unknownPosition: 'a replica always knows its GTIDs',
      balanced: true,
      lostAnswer: true,
      silence: true,
      connectionCount: true,
    },
    start: () => start(flavor),
  }
}

async function start(flavor: MysqlFlavor): Promise<ContractCluster<Lease, MysqlNodeSpec, MysqlNode>> {
  const cluster = await startMysqlCluster({ flavor, replicas: 2 })
  await cluster.query('primary', 'CREATE TABLE pairs (k varchar(64) PRIMARY KEY, value text)')
  await cluster.query('primary', 'CREATE USER contract')
  await cluster.query('primary', 'GRANT ALL ON *.* TO contract')
  await cluster.caughtUp()
  const ports = REPLICAS.map(name => portOf(cluster.url(name)))
  const proxy = await tcpProxy(portOf(cluster.url('primary')))
  const balancer = await tcpProxy(ports[0]!, connection => ports[connection % ports.length]!)
  const paused = new Set<string>()
  const specOf = (name: string, port: number, balanced = false) =>
    nodeSpecs(
      { nodes: [{ name, balanced, url: withPort('mysql://contract@127.0.0.1/app', port) }], connectTimeoutMs: 10_000 },
      mysql,
    )[0]!
  return {
    primary: 'primary',
    replicas: REPLICAS,
    engine: mysqlEngine(mysql, systemClock, {}),
    spec: node => specOf(node, node === 'primary' ? proxy.port : portOf(cluster.url(node))),
    balanced: () => specOf('readers', balancer.port, true),
    client(executor) {
      const statements = new Statements({
        executor,
        opening: new Opening(systemClock, executor.cluster, () => []),
        tableScopes: false,
      })
      return {
        write: async (session, key, value) =>
          void (await statements.run(session, 'REPLACE INTO pairs VALUES (?, ?)', [key, value])),
        async read(scope, key, options) {
          const [rows] = await statements.run(scope, 'SELECT value FROM pairs WHERE k = ?', [key], options)
          return (rows as RowDataPacket[])[0]?.value
        },
      }
    },
    show: async (node, key) =>
      (await cluster.query<{ value: string }>(node, 'SELECT value FROM pairs WHERE k = ?', [key]))[0]?.value,
    pause: node => cluster.pause(node).then(() => void paused.add(node)),
    resume: node => cluster.resume(node).then(() => void paused.delete(node)),
    async caughtUp(node) {
      for (const each of node === undefined ? REPLICAS : [node]) if (!paused.has(each)) await cluster.caughtUp(each)
    },
    // Short, since the server does not notice that its client has gone.
    async hang({ wire }) {
      for (;;) await wire.query('SELECT SLEEP(0.2)')
    },
    restart: node => cluster.restart(node),
    async rebuild(node, meanwhile) {
      const [row] = await cluster.query<{ directory: string }>(node, 'SELECT @@datadir AS directory')
      const directory = row!.directory.replace(/\/$/, '')
      await cluster.resumeReceiver(node)
      await cluster.stop(node)
      await run('cp', ['-a', directory, `${directory}.older`])
      await cluster.start(node)
      await cluster.caughtUp()
      await meanwhile()
      // From here on the replica receives nothing, so it stays as old as the copy.
      await cluster.pauseReceiver(node)
      await cluster.stop(node)
      await run('rm', ['-rf', directory])
      await run('mv', [`${directory}.older`, directory])
      await cluster.start(node)
    },
    isolate: node => cluster.pauseReceiver(node),
    async promote(node) {
      await cluster.promote(node)
      for (const other of cluster.replicas) await cluster.resumeReceiver(other)
    },
    // From the next write on. Before it, the connection may still be reset.
    async deafen() {
      proxy.onRequest = chunk => {
        proxy.deaf ||= chunk.includes('REPLACE INTO')
      }
    },
    async disconnect() {
      proxy.onRequest = undefined
      proxy.cut()
      proxy.deaf = false
    },
    freeze: node => cluster.freeze(node),
    thaw: node => cluster.thaw(node),
    connections: async node =>
      (await cluster.query(node, "SELECT id FROM information_schema.PROCESSLIST WHERE user = 'contract'")).length,
    close: async () => void (await Promise.all([proxy, balancer, cluster].map(each => each.close()))),
  }
}
