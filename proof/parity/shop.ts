/** The application of the parity tests. It runs the same pages on the driver's pool and on each way to use Tidemark. */
import { deepStrictEqual } from 'node:assert'
import { setTimeout as sleep, setImmediate as tick } from 'node:timers/promises'
import type { Environment } from '../environments/environments.ts'
import { MYSQL } from './mysql.ts'
import { POSTGRES } from './postgres.ts'
import type { Pool, Queryable, Servers, Way } from './way.ts'

type Page = (pool: Pool) => Promise<unknown>

const ENGINES = { postgres: POSTGRES, mysql: MYSQL }
const COUNT = 'SELECT count(*) FROM notes'
const READ_ONLY = 'START TRANSACTION READ ONLY'
/** Tidemark sends a statement differently once it knows the text and the connection. */
const HABIT_ROUNDS = 3
const BURST_ROUNDS = 12
/** Ends only a wait that would never end, so that the failure names its call. */
const PATIENCE_MS = 40_000
const NO_ANSWER = 'failed: no answer'

const PAGES: readonly Page[] = [
  ({ query }) => Promise.all([query(COUNT), query(COUNT)]),
  save,
  inTransaction('BEGIN', save),
  inTransaction(READ_ONLY, ({ query }) => query(COUNT).then(() => query(COUNT))),
]

let lastId = 0

/** The methods that return strings resolve to their failures. */
export class Shop {
  #engine = POSTGRES
  #ways: readonly Way[] = []
  #poolSize = 0
  readonly #pausedReports: (() => void)[] = []

  async open(engine: keyof typeof ENGINES, servers: Servers, environment: Environment): Promise<void> {
    this.#engine = ENGINES[engine]
    this.#poolSize = environment.poolSize
    this.#ways = await this.#engine.open(servers, environment)
    await this.#plain.pool.query('CREATE TABLE notes (id int PRIMARY KEY)')
  }

  /** What the plain pool finds around it. */
  async surroundings(): Promise<{ version: string; text: string }> {
    const [row] = (await this.#plain.pool.query(this.#engine.echo)) as [{ version: string; text: string }]
    return row
  }

  /** Reads once on each way, and resolves to whether a replica has served any of its reads so far. */
  async useOfReplicas(): Promise<Record<string, boolean>> {
    const use: Record<string, boolean> = {}
    for (const { name, db, pool, request } of this.#ways) {
      await request(() => pool.query(COUNT))
      if (db === undefined) continue

      const { total, onPrimary } = db.stats().reads
      use[name] = total > Object.values(onPrimary).reduce((sum, count) => sum + count, 0)
    }
    return use
  }

  /** Runs each page `times` on every way, all at once. */
  visit(times: number): Promise<string[]> {
    return this.#visit(repeated(PAGES, times))
  }

  async compareHabits(): Promise<string[]> {
    const plain = this.#plain
    const others = this.#ways.slice(1)
    const failures = new Set<string>()

    for (const habit of repeated(Object.keys(plain.habits), HABIT_ROUNDS)) {
      const expected = await answerOf(plain, habit)
      if (expected.startsWith('failed')) failures.add(`plain: ${habit}: ${expected}`)

      const comparing = others.map(async way => {
        const answer = await answerOf(way, habit)
        if (answer !== expected) failures.add(`${way.name}: ${habit}: ${answer}, but the plain pool gave ${expected}`)
      })
      await Promise.all(comparing)

      // A call that hangs keeps its connection, so later calls may hang behind it.
      if ([...failures].some(failure => failure.includes(NO_ANSWER))) break
    }
    return [...failures]
  }

  /** Runs a read-only transaction on every way, which waits for {@link resumeReports} between its two reads. */
  runReports(): Promise<string[]> {
    const report = inTransaction(READ_ONLY, async ({ query }) => {
      await query(COUNT)
      await new Promise<void>(resume => this.#pausedReports.push(resume))
      await query(COUNT)
    })
    return this.#visit([report])
  }

  async areReportsPaused(): Promise<boolean> {
    return this.#pausedReports.length === this.#ways.length
  }

  async resumeReports(): Promise<void> {
    for (const resume of this.#pausedReports.splice(0)) resume()
  }

  async trustsPrimary(): Promise<boolean> {
    return this.#ways.some(({ db }) => db?.status().some(({ role, usable }) => role === 'primary' && usable))
  }

  /** Blocks the event loop for each of these times, with pages in flight. */
  async visitWhileBlocked(blocksMs: readonly number[]): Promise<string[]> {
    const visits = []
    for (const ms of blocksMs) {
      visits.push(this.visit(3))
      await tick()
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
    }

    await tick()
    return (await Promise.all([...visits, this.visit(1)])).flat()
  }

  /** Queues `count` requests behind a full pool. Half of them give up. */
  async abandonHalf(count: number): Promise<string[]> {
    const failures: string[] = []
    for (const way of this.#ways.filter(({ name }) => ['plain', 'sessions', 'proxy'].includes(name))) {
      await abandonHalf(way, this.#poolSize, count).catch(error => failures.push(`${way.name}: ${error.message}`))
    }
    return failures
  }

  /** Visits while slow transactions keep each pool full for `ms`. */
  visitInBurst(ms: number): Promise<string[]> {
    const slow = inTransaction('BEGIN', async client => {
      await save(client)
      await client.query(`SELECT ${this.#engine.sleep}(${ms / BURST_ROUNDS / 1_000})`)
    })
    const batch: Page = pool => Promise.all(Array.from({ length: BURST_ROUNDS * this.#poolSize }, () => slow(pool)))
    return this.#visit([batch, ...repeated(PAGES, 10)])
  }

  async close(): Promise<void> {
    await Promise.all(this.#ways.map(way => way.close()))
  }

  get #plain(): Way {
    const [plain] = this.#ways
    if (plain === undefined) throw new Error('call open() first')
    return plain
  }

  async #visit(pages: readonly Page[]): Promise<string[]> {
    const failures = new Set<string>()
    const visits = this.#ways.flatMap(({ name, pool, request }) =>
      pages.map(page => request(() => page(pool)).catch(error => failures.add(`${name}: ${error.message}`))),
    )
    await Promise.all(visits)
    return [...failures]
  }
}

function repeated<T>(items: readonly T[], times: number): T[] {
  return Array.from({ length: times }, () => items).flat()
}

function answerOf({ request, habits }: Way, habit: string): Promise<string> {
  const answer = request(async () => JSON.stringify(await habits[habit]?.(++lastId)))
  return Promise.race([answer.catch(error => `failed: ${error.message}`), sleep(PATIENCE_MS, NO_ANSWER)])
}

async function save({ query }: Queryable): Promise<void> {
  const id = ++lastId
  await query(`INSERT INTO notes VALUES (${id})`)
  deepStrictEqual(await query(`SELECT id FROM notes WHERE id = ${id}`), [{ id }], 'a read missed its own write')
}

function inTransaction(begin: string, work: (client: Queryable) => Promise<unknown>): Page {
  return async pool => {
    const client = await pool.connect()
    try {
      await client.query(begin)
      await work(client)
      await client.query('COMMIT')
    } finally {
      client.release()
    }
  }
}

async function abandonHalf(way: Way, poolSize: number, count: number): Promise<void> {
  const { pool, abortable = unlessAborted.bind(undefined, pool) } = way
  const holders = await Promise.all(Array.from({ length: poolSize }, () => pool.connect()))
  for (const client of holders) {
    await client.query('BEGIN')
    await save(client)
  }

  const half = { length: count / 2 }
  const aborts = Array.from(half, () => new AbortController())
  const gone = aborts.map(({ signal }) => abortable('INSERT INTO notes VALUES (-1)', signal).catch(reason => reason))
  const patient = Array.from(half, () => pool.query('/* tidemark: primary */ SELECT id FROM notes WHERE id = -1'))
  await tick()

  for (const each of aborts) each.abort('gone')
  const commits = holders.map(client => client.query('COMMIT').finally(() => client.release()))
  const [reasons, rows] = await Promise.all([Promise.all(gone), Promise.all(patient), ...commits])

  deepStrictEqual(new Set(reasons), new Set(['gone']))
  deepStrictEqual(rows.flat(), [], 'a request ran after it had given up')
}

/** A plain pool knows no signal. Its caller gives up by releasing the connection unused. */
async function unlessAborted(pool: Pool, sql: string, signal: AbortSignal): Promise<unknown> {
  const client = await pool.connect()
  try {
    signal.throwIfAborted()
    return await client.query(sql)
  } finally {
    client.release()
  }
}
