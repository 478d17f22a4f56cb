/** The operations that are counted, with and without Tidemark. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { type Tidemark, tidemark } from 'tidemark/postgres'
import { OPERATIONS, POOL } from '../../operations.mjs'
import { HttpClient } from '../../unleash/http-client.ts'
import type { Arguments } from '../protocol.ts'

export interface Subject {
  readonly db: Tidemark | undefined
  /** Runs the operation with this number in its batch. */
  run(index: number): Promise<unknown>
}

type Operation = [server: string, run: (pool: Pick<pg.Pool, 'query' | 'connect'>) => Promise<unknown>]

/** The pace of a replica's polls under steady writes. */
export const POLL_INTERVAL_MS = 100
const HOUR_MS = 3_600_000
const OPTIONS = {
  guarantee: 'read-your-writes' as const,
  secret: 'a secret for benchmarks only',
  pollIntervalMs: POLL_INTERVAL_MS,
  idleAfterMs: HOUR_MS,
}

/** One batch of requests. Every second one comes from a browser, whose login is read and touched. */
export const ROUTES = [...Array<string>(16).fill('page'), 'write', 'write', 'transaction', 'transaction']

/** An operation of `overhead`: on `db.pool` in a new session. */
export async function openPool(name: keyof typeof OPERATIONS, { primary, replica, isPlain }: Arguments): Promise<Subject> {
  const [, run] = OPERATIONS[name] as Operation
  const pool = { ...POOL, idleTimeoutMillis: HOUR_MS }
  if (isPlain) {
    const plain = new pg.Pool({ ...pool, connectionString: primary })
    return { db: undefined, run: () => run(plain) }
  }

  const db = await tidemark({ primary, replicas: [replica], pool, ...OPTIONS })
  return { db, run: () => db.session().run(() => run(db.pool)) }
}

/** A read with the default guarantee, and no session. The guarantee is named, because older builds have another default. */
export async function openDefault(args: Arguments): Promise<Subject> {
  if (args.isPlain) return openPool('read', args)

  const [, run] = OPERATIONS.read as Operation
  const { secret: _, ...options } = OPTIONS
  const pool = { ...POOL, idleTimeoutMillis: HOUR_MS }
  const db = await tidemark({ primary: args.primary, replicas: [args.replica], pool, ...options, guarantee: 'latest' })
  return { db, run: () => run(db.pool) }
}

export async function openSite({ primary, replica, isPlain }: Arguments): Promise<Subject> {
  // Loading these takes longer than counting the other rows.
  const { default: knex } = await import('knex')
  const { attach } = await import('tidemark/knex')
  const { createSite } = await import('./site.ts')

  const open = (connection: string) => knex({ client: 'pg', connection, pool: { min: 0, max: 4, idleTimeoutMillis: HOUR_MS } })
  const [writer, reader] = [open(primary), open(replica)]
  const db = isPlain ? undefined : await attach<Tidemark>(writer, { readers: [reader], ...OPTIONS })

  const server = createServer({ keepAliveTimeout: 0 }, createSite(writer, reader, db))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const clients = ROUTES.map(() => new HttpClient((server.address() as AddressInfo).port))
  const send = (index: number, route = ROUTES[index]) =>
    clients[index]!.send({ path: `/${route}/${index + 1}`, ...(route !== 'page' && { method: 'POST' }) })

  for (let index = 0; index < clients.length; index += 2) await send(index, 'login')
  return { db, run: send }
}

/** Returns a function that writes past Tidemark, and waits until the replica has that write. */
export function outsideWriter({ primary, replica }: Arguments): () => Promise<void> {
  const writer = new pg.Pool({ connectionString: primary, idleTimeoutMillis: 0 })
  const reader = new pg.Pool({ connectionString: replica, idleTimeoutMillis: 0 })

  return async () => {
    const { rows } = await writer.query('INSERT INTO ticks DEFAULT VALUES RETURNING id')
    while ((await reader.query('SELECT FROM ticks WHERE id = $1', [rows[0].id])).rowCount === 0) await sleep(1)
  }
}
