/** A primary and a replica, with an empty database that belongs to an ordinary user. */
import pg from 'pg'
import { type Cluster, startCluster } from 'tidemark/testing'

export const REPLICA = 'replica-1'
export const PATIENTLY = { timeoutMs: 180_000 }

export interface Server {
  /** The application's database, as its user and as the superuser. */
  readonly url: string
  readonly adminUrl: string
  readonly postmasterPid: number
}

export interface Servers {
  readonly cluster: Cluster
  readonly primary: Server
  readonly replica: Server
}

export async function withServers<T>(work: (servers: Servers) => Promise<T>): Promise<T> {
  const settings = { shared_buffers: '256MB', hot_standby_feedback: 'on' }
  const cluster = await startCluster({ replicas: 1, durable: true, settings, startTimeoutMs: PATIENTLY.timeoutMs })
  try {
    await cluster.query('primary', "create role app login password 'app'")
    await cluster.query('primary', 'create database unleash owner app')
    return await work(await serversOf(cluster, 'unleash'))
  } finally {
    await cluster.close()
  }
}

async function serversOf(cluster: Cluster, database: string): Promise<Servers> {
  return { cluster, primary: await serverOf(cluster, 'primary', database), replica: await serverOf(cluster, REPLICA, database) }
}

async function serverOf(cluster: Cluster, node: string, database: string): Promise<Server> {
  const admin = new URL(cluster.url(node))
  admin.pathname = database
  const [row] = await cluster.query<{ file: string }>(node, "select pg_read_file('postmaster.pid') as file")
  return {
    url: `postgres://app:app@${admin.host}/${database}`,
    adminUrl: admin.href,
    postmasterPid: Number.parseInt(row!.file, 10),
  }
}

/** Runs the text on a new connection. */
export async function queryOnce(url: string, text: string): Promise<pg.QueryResultRow[]> {
  const client = new pg.Client(url)
  await client.connect()
  const { rows } = await client.query(text).finally(() => client.end())
  return rows
}
