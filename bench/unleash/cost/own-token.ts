/**
 * The alternative to Tidemark: a token that a team writes itself, on two plain Knex instances. It queries the primary's LSN after
 * each write, keeps that in a signed cookie, and reads from the replica once a poll has seen it there.
 *
 * It is deliberately the least that works on healthy servers. test/bench/own-token.long.test.ts shows what it does on others.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHmac } from 'node:crypto'
import type { RequestHandler } from 'express'
import type { Knex } from 'knex'
import onHeaders from 'on-headers'
import pg from 'pg'

interface Session {
  /** The LSN that the replica needs for this request's reads. */
  needed: number
  hasWritten: boolean
}

export interface OwnTokenOptions {
  readonly writer: Knex
  readonly reader: Knex
  readonly replicaUrl: string
  readonly secret: string
}

/** As often as Tidemark polls a replica under steady writes. */
const POLL_INTERVAL_MS = 100
const WRITTEN = { name: 'written', text: 'select pg_current_wal_insert_lsn() as lsn' }
const APPLIED = { name: 'applied', text: 'select pg_last_wal_replay_lsn() as lsn' }
const COOKIE = /\blsn=(\d+)\.([\w-]+)/

export class OwnToken {
  /** Only for the benchmark's table. */
  readonly reads = { total: 0, onReplica: 0 }
  readonly #sessions = new AsyncLocalStorage<Session>()
  readonly #writer: Knex
  readonly #monitor: pg.Pool
  readonly #secret: string
  #applied = 0
  #poller: NodeJS.Timeout | undefined

  /** Takes over the statements of both instances. */
  constructor({ writer, reader, replicaUrl, secret }: OwnTokenOptions) {
    this.#writer = writer
    this.#secret = secret
    this.#monitor = new pg.Pool({ connectionString: replicaUrl, max: 1 }).on('error', () => {})

    const onPrimary = writer.client.runner.bind(writer.client)
    const onReplica = reader.client.runner.bind(reader.client)
    const transaction = writer.client.transaction.bind(writer.client)

    reader.client.runner = (builder: unknown) => (this.#choosesReplica() ? onReplica(builder) : onPrimary(builder))
    writer.client.runner = (builder: unknown) => ({ run: () => this.#record(onPrimary(builder).run()) })
    writer.client.transaction = (...args: unknown[]) => this.#record(transaction(...args))
  }

  readonly middleware: RequestHandler = (req, res, next) => {
    // A client with an API key returns no cookie, so it reads from the primary.
    const needed = req.headers.authorization === undefined ? this.#lsnIn(req.headers.cookie) : Number.POSITIVE_INFINITY
    const session = { needed, hasWritten: false }

    onHeaders(res, () => {
      if (!session.hasWritten || !Number.isFinite(session.needed)) return
      res.appendHeader('Set-Cookie', `lsn=${session.needed}.${this.#sign(String(session.needed))}; Max-Age=60; Path=/; HttpOnly`)
    })
    this.#sessions.run(session, next)
  }

  startPolling(): void {
    this.#poller ??= setInterval(() => {
      // A failed poll leaves the last position in place, and the next one reconnects.
      if (this.#monitor.waitingCount === 0) this.poll().catch(() => {})
    }, POLL_INTERVAL_MS)
  }

  stopPolling(): void {
    clearInterval(this.#poller)
    this.#poller = undefined
  }

  async poll(): Promise<void> {
    this.#applied = await queryLsn(this.#monitor, APPLIED)
  }

  close(): Promise<void> {
    this.stopPolling()
    return this.#monitor.end()
  }

  #choosesReplica(): boolean {
    const isCaughtUp = (this.#sessions.getStore()?.needed ?? 0) <= this.#applied
    this.reads.total++
    if (isCaughtUp) this.reads.onReplica++
    return isCaughtUp
  }

  async #record<T>(write: PromiseLike<T>): Promise<T> {
    const session = this.#sessions.getStore()
    const result = await write
    if (session === undefined) return result

    const { client } = this.#writer
    const connection = await client.acquireConnection()
    const lsn = await queryLsn(connection, WRITTEN).finally(() => client.releaseConnection(connection))
    session.needed = Math.max(session.needed, lsn)
    session.hasWritten = true
    return result
  }

  #lsnIn(cookies = ''): number {
    const [, lsn, signature] = COOKIE.exec(cookies) ?? []
    return lsn !== undefined && this.#sign(lsn) === signature ? Number(lsn) : 0
  }

  #sign(text: string): string {
    return createHmac('sha256', this.#secret).update(text).digest('base64url')
  }
}

async function queryLsn(server: pg.Pool | pg.Client, query: pg.QueryConfig): Promise<number> {
  const { rows } = await server.query(query)
  const [high, low] = rows[0].lsn.split('/')
  return Number.parseInt(high, 16) * 2 ** 32 + Number.parseInt(low, 16)
}
