/** The application of `play-clients.ts`: it sends each statement through Tidemark's pool, and through a plain pool to the oracle. */

import { createHash } from 'node:crypto'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import type { TidemarkImpl } from '../../../src/engines/postgres/database.ts'
import { type Tidemark, type TidemarkConfig, tidemark } from '../../../src/engines/postgres/index.ts'
import { checkoutOf } from '../../../src/engines/postgres/pool/client-checkouts.ts'
import { RoutedClient } from '../../../src/engines/postgres/pool/routed-client.ts'
import { PATIENCE_MS } from './connection.ts'
import type { CancelStep, ClientStatement, QueueStep } from './draw-clients.ts'

const Cursor = createRequire(import.meta.url)('pg-cursor')
const AS_TEXT = { getTypeParser: () => (text: string) => text } as unknown as pg.CustomTypesConfig
const MOST_ROWS = 1_000
const FULL_FOR_MS = 20
/** A server ignores a cancel request that arrives before the statement. */
const CANCEL_AGAIN_MS = 200
const AS_CANCELLED = { text: 'do $$ begin raise query_canceled; end $$' }
const SERVER_ERROR = /^error [\dA-Z]{5}$/
const TIMED_OUT = 'error Error: timeout exceeded when trying to connect'

export interface Answers {
  readonly plain: string
  readonly library: string
  readonly isFromReplica?: boolean
}

interface Opened {
  readonly db: Tidemark
  readonly session: ReturnType<Tidemark['session']>
  readonly plain: Side
  readonly library: Side
}

export class ClientPair {
  #opened: Opened | undefined

  async open(config: TidemarkConfig, oracleUrl: string): Promise<void> {
    const pool = { ...config.pool, types: AS_TEXT }
    const db = await tidemark({ ...config, pool, logger: { warn() {} } })
    const session = db.session()
    // Unused state would stay with the session, which `proof/parity/scripts.ts` checks. Here each client stands for another user.
    const client = await session.pool.connect()
    checkoutOf(client)!.statements.left.idleMs = 0
    client.release()

    // The plain pool uses each connection once. So whatever an earlier client has left in Tidemark's pool is a difference.
    const plain = new pg.Pool({ max: pool.max, types: AS_TEXT, connectionString: oracleUrl, maxUses: 1 })
    plain.on('error', () => {})
    this.#opened = { db, session, plain: new Side(plain), library: new Side(session.pool) }
  }

  /** Sends on a checked-out client of each pool. */
  send(statement: ClientStatement): Promise<Answers> {
    return this.#onBoth(side => side.send(statement))
  }

  /** The statement's own error may win the race, so the code is not compared. The client's later answers must be equal. */
  cancel(step: CancelStep): Promise<Answers> {
    return this.#onBoth(async (side, { plain }) => {
      const answer = await (side === plain ? side.send(AS_CANCELLED) : side.sendAndCancel(step))
      return answer.replace(SERVER_ERROR, 'an error of the server')
    })
  }

  /** Gives all statements to `pool.query` at once. */
  query(statements: readonly ClientStatement[]): Promise<Answers> {
    return this.#onBoth(side => side.query(statements))
  }

  /** Queues the statements on a new client of each pool. After a timeout, a plain pool has given no client, so none has run. */
  queue({ statements, pool }: QueueStep): Promise<Answers> {
    return this.#onBoth(async (side, { db, plain }) => {
      if (side === plain && pool === 'timeout') return statements.map(() => TIMED_OUT).join('; ')
      if (side === plain || pool === 'free') return side.queue(statements)

      const free = await fillPrimaryPool(db, pool === 'timeout' ? FULL_FOR_MS : undefined)
      if (pool === 'full') setTimeout(free, FULL_FOR_MS)
      return side.queue(statements, free).finally(free)
    })
  }

  async release(): Promise<void> {
    this.#opened?.plain.release()
    this.#opened?.library.release()
  }

  async close(): Promise<void> {
    await this.release()
    await Promise.all([this.#opened?.plain.pool.end(), this.#opened?.db.close()])
    this.#opened = undefined
  }

  async #onBoth(run: (side: Side, opened: Opened) => Promise<string>): Promise<Answers> {
    const opened = this.#opened
    if (opened === undefined) throw new Error('call open() first')

    const before = opened.session.lastOutcome
    const [plain, library] = await Promise.all([unlessStuck(run(opened.plain, opened)), unlessStuck(run(opened.library, opened))])
    const outcome = opened.session.lastOutcome
    return { plain, library, isFromReplica: outcome !== before && outcome?.reason === undefined }
  }
}

class Side {
  readonly pool: pg.Pool
  #client: pg.PoolClient | undefined
  /** Applications keep a prepared statement in a constant, and some tracers edit that object. */
  readonly #prepared = new Map<string, pg.QueryConfig>()

  constructor(pool: pg.Pool) {
    this.pool = pool
  }

  async send(statement: ClientStatement): Promise<string> {
    this.#client ??= await this.pool.connect()
    const client = this.#client

    const answer = statement.form === 'cursor' ? readByCursor(client, statement) : this.#run(client, statement)
    return answer.then(rows => `${rows} ${client.getTransactionStatus()}`, describeError)
  }

  /** Cancels as a virtual PID does. `pg_cancel_backend()` would need a second connection, which a pool of one lacks. */
  async sendAndCancel(step: CancelStep): Promise<string> {
    this.#client ??= await this.pool.connect()
    const checkout = RoutedClient.checkoutOf(this.#client)!
    // After a cursor, the client may still be busy with that.
    await checkout.settled
    const running = this.send(step)

    let answer = step.afterMs === undefined ? undefined : await Promise.race([running, sleep(step.afterMs, undefined)])
    while (answer === undefined) {
      await checkout.cancel(false)
      answer = await Promise.race([running, sleep(CANCEL_AGAIN_MS, undefined)])
    }
    return answer
  }

  async query(statements: readonly ClientStatement[]): Promise<string> {
    const answers = await Promise.all(statements.map(each => this.#run(this.pool, each).catch(describeError)))
    return answers.join('; ')
  }

  async queue(statements: readonly ClientStatement[], onError?: () => void): Promise<string> {
    const connecting = this.pool.connect()
    const failed = (error: pg.DatabaseError) => {
      onError?.()
      return describeError(error)
    }

    const answers = await Promise.all(statements.map(each => connecting.then(client => this.#run(client, each)).catch(failed)))
    const client = await connecting.catch(() => undefined)
    client?.release()
    return answers.join('; ')
  }

  release(): void {
    this.#client?.release()
    this.#client = undefined
  }

  async #run(target: pg.Pool | pg.PoolClient, { text, values = [], form }: ClientStatement): Promise<string> {
    if (form === 'text') return describeResult(await target.query(text, [...values]))
    if (form !== 'named') return describeResult(await target.query({ text, values: [...values], rowMode: 'array' }))

    const name = createHash('sha1').update(text).digest('hex')
    const key = `${name} ${values}`
    const prepared = this.#prepared.get(key) ?? { name, text, values: [...values] }
    this.#prepared.set(key, prepared)
    return describeResult(await target.query(prepared))
  }
}

/** Takes all connections, and returns what frees them. The timeout applies only meanwhile, so a busy machine fails nothing else. */
async function fillPrimaryPool(db: Tidemark, timeoutMs: number | undefined): Promise<() => void> {
  const { executor, cluster } = (db as TidemarkImpl).partsForAdapter().core
  const primary = executor.targetOf(cluster.primary!)
  const { options } = primary.pool
  const usualMs = options.connectionTimeoutMillis
  const leases = await Promise.all(Array.from({ length: options.max }, () => primary.acquired()))
  options.connectionTimeoutMillis = timeoutMs ?? usualMs

  return () => {
    if (leases.length > 0) options.connectionTimeoutMillis = usualMs
    for (const lease of leases.splice(0)) lease.release()
  }
}

async function readByCursor(client: pg.PoolClient, { text, values }: ClientStatement): Promise<string> {
  const cursor = client.query(new Cursor(text, values))
  const rows = [...(await cursor.read(1)), ...(await cursor.read(MOST_ROWS))]
  await cursor.close()
  return JSON.stringify(rows)
}

/** A custom setting that was never made is null on a new connection, and empty on a used one. */
function describeResult(result: pg.QueryResult | pg.QueryResult[]): string {
  const shown = [result].flat().map(({ command, rowCount, fields, rows }) => {
    const names = fields.map(({ name }) => name)
    const cells = rows.map(row => Object.values(row).map((value, at) => (names[at] === 'custom' ? value || null : value)))
    return [command, rowCount, names, cells]
  })
  return JSON.stringify(shown)
}

function describeError(error: pg.DatabaseError): string {
  return `error ${error.code ?? error}`
}

function unlessStuck(answer: Promise<string>): Promise<string> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, PATIENCE_MS, 'no answer')
    answer.then(resolve, reject).finally(() => clearTimeout(timer))
  })
}
