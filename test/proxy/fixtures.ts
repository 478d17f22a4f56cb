/** Proxies and clients that end with their test. */
import pg from 'pg'
import { expect, onTestFinished } from 'vitest'
import { openProxy, type ProxyOptions } from '../../src/proxy/open-proxy.ts'
import { PATIENCE_MS } from '../support/patience.ts'

const PATIENT = { pollTimeoutMs: PATIENCE_MS, connectTimeoutMs: PATIENCE_MS, loginTimeoutMs: 60_000 }

export const changed = (url: string, parts: Partial<Record<'username' | 'password' | 'pathname' | 'port', string | number>>) =>
  Object.assign(new URL(url), parts).href

export async function proxyOf(options: ProxyOptions) {
  const log: string[] = []
  const proxy = await openProxy({ port: 0, logger: { warn: line => log.push(line) }, ...PATIENT, ...options })
  onTestFinished(() => proxy.close())
  return Object.assign(proxy, { log })
}

export async function clientOf(url: string): Promise<pg.Client> {
  const client = new pg.Client(url).on('error', () => {})
  await client.connect()
  onTestFinished(() => client.end())
  return client
}

/** Runs a read, and tells who has served it, and why. */
export async function servedBy(client: pg.Client, text = 'select from notes limit 1'): Promise<string> {
  await client.query(text)
  return Object.values((await client.query('show tidemark.last')).rows[0])[0] as string
}

export async function untilOnReplica(client: pg.Client, text?: string): Promise<void> {
  await expect.poll(() => servedBy(client, text), { timeout: 60_000 }).toMatch(/^replica/)
}

/** Writes a note by one client, and reads it by another. Resolves to the port of the server that has shown it. */
export async function portThatShows(writer: pg.Client, reader: pg.Client): Promise<number | 'missed'> {
  const { id } = (await writer.query('insert into notes default values returning id')).rows[0]
  const { rows } = await reader.query('select inet_server_port() as port from notes where id = $1', [id])
  return rows[0]?.port ?? 'missed'
}

export const NOTES = 'create table notes (id int generated always as identity primary key); grant all on notes to public'
