/**
 * The workload, which is the same for the plain pools and for Tidemark's. Locks and barriers bring about each situation, and
 * each scene notes a problem if its situation did not arise. Only the job takes a set time, because it must outlast timeouts.
 */
import { setImmediate } from 'node:timers/promises'
import { until } from '../../test/support/until.ts'
import { queueMsOf } from './row.ts'
import { ranOnPrimary, type Shop, type Visitor } from './shop.ts'
import { LONG_TIMEOUT_MS, type Pool, type Query, type Rows } from './stack.ts'

const JOB_READS = 200
const REPORTS = 100
/** Concurrent clients of each kind. They outnumber the connections of the largest pool. */
const CLIENTS = 6
/** A link with this delay delivers nothing until it is healed, and then loses nothing. */
const SILENCE_MS = 3_600_000
/** A few more than Tidemark needs to give a silent primary up. */
const MAX_MISSED_POLLS = 12
/** The errors that the guide states for an author without a primary. */
const WITHOUT_PRIMARY = /no server could serve this read/

interface Author {
  readonly visit: Visitor
  readonly cart: number
}

export class Workload {
  readonly #shop: Shop
  readonly #scale: number

  /** `scale` multiplies the number of concurrent clients and of queued reads. */
  constructor(shop: Shop, scale: number) {
    this.#shop = shop
    this.#scale = scale
  }

  /** The shop's tally has the result. */
  async run(): Promise<void> {
    const { writer, reader, readerOnPrimary } = this.#shop.pools

    if (this.#shop.row.condition.isPrimarySilent) await this.#outage()
    else await this.#job()

    await this.#contendedRow()
    await this.#besideTransactions('a read beside a transaction', writer, author => this.#readCart(author))
    await this.#besideTransactions('a write beside a read transaction', reader, () => this.#addCart())
    if (readerOnPrimary !== undefined) await this.#threePools(readerOnPrimary)
    await this.#bearers()
    await this.#shutdown()
  }

  /** A job queues reads and reports without waiting for any, outside a request. */
  async #job(): Promise<void> {
    const { servers, row, pools, tally, report } = this.#shop
    const slowUntil = Date.now() + queueMsOf(row)
    const read = servers.slowReadUntil(slowUntil)

    const reads: Promise<unknown>[] = []
    const reports: Promise<Rows | undefined>[] = []
    while (reports.length < REPORTS * this.#scale) {
      for (let n = 0; n < JOB_READS / REPORTS; n++) reads.push(tally.count("a job's read", pools.reader.query(read)))
      reports.push(tally.count('a report', report(read)))
      // The jobs of all rows together would block the event loop for seconds.
      await setImmediate()
    }
    await Promise.all([...reads, ...reports])
    if (Date.now() < slowUntil) tally.note("the job's queue did not outlast the timeouts")

    if (!row.stack.keepsRouting) return
    // The hint does not keep a report on a stuck replica, which a paused one becomes.
    if (row.condition.isReplicaPaused && !row.setting.hasReportsPool) return
    for (const rows of await Promise.all(reports)) if (rows && ranOnPrimary(rows)) tally.note('a report ran on the primary')
  }

  /** A transaction locks a row and reads beside it, while single updates of that row fill the write pool. */
  async #contendedRow(): Promise<void> {
    const { servers, row, pools, tally } = this.#shop
    const [product, buyer] = await Promise.all([this.#newProduct(), this.#newAuthor()])
    const [locked, blocked] = [new Barrier(1), new Barrier(1)]

    async function sell(query: Query, read: () => Promise<unknown>) {
      await query(product.sell)
      await locked.arrive()
      await blocked.passed
      await tally.count('a read beside a row lock', read())
    }
    const buy = () => pools.writer.transaction(query => sell(query, () => this.#readCart(buyer)))
    const sale = tally.count('a sale', buyer.visit(buy))
    await Promise.race([locked.passed, sale])

    const sent = new Barrier(CLIENTS * this.#scale)
    const view = () => Promise.all([pools.writer.query(product.view), sent.arrive()])
    const views = this.#times(CLIENTS, () => tally.count('an update of a locked row', this.#shop.newBrowser()(view)))
    await Promise.race([sent.passed, ...views])
    await until(async () => (await servers.countRunning(product.view)) >= row.size - 1, 'updates fill the write pool').finally(
      blocked.arrive,
    )

    await Promise.all([sale, ...views])
    await product.expect({ sold: 1, views: views.length })
  }

  /** Authors fill `pool` with transactions. Each then waits for a statement of the other pool. */
  async #besideTransactions(label: string, pool: Pool, beside: (author: Author) => Promise<unknown>): Promise<void> {
    const { row, tally } = this.#shop
    const authors = await Promise.all(this.#times(CLIENTS, () => this.#newAuthor()))
    const full = new Barrier(row.size)

    async function transact(author: Author, query: Query) {
      await query(`SELECT id FROM carts WHERE id = ${author.cart}`)
      await tally.count('the transactions that fill a pool', full.arrive())
      await tally.count(label, beside(author))
    }
    const visit = (author: Author) => author.visit(() => pool.transaction(query => transact(author, query)))
    await Promise.all(authors.map(author => tally.count('a transaction', visit(author))))
  }

  /** Transactions fill one pool or two, and wait for another. The third pool is the reader's own on the primary. */
  async #threePools(third: Pool): Promise<void> {
    const { writer, reader } = this.#shop.pools
    const find = ({ cart }: Author) => `SELECT id FROM carts WHERE id = ${cart}`
    const readInTransaction = (author: Author) => reader.transaction(query => query(find(author)))
    const throughBoth = (author: Author) => third.transaction(() => readInTransaction(author))

    await this.#besideTransactions("the reader's query on the primary", writer, author => third.query(find(author)))
    await this.#besideTransactions("a write beside the reader's transaction", third, () => this.#addCart())
    await this.#besideTransactions("a read transaction beside the reader's transaction", third, readInTransaction)
    await this.#besideTransactions('transactions of all three pools', writer, throughBoth)
  }

  /** Some clients without cookies only read, while others read what they have written in an earlier request. */
  async #bearers(): Promise<void> {
    const readers = this.#times(CLIENTS, () => this.#shop.newBearer())
    const writeThenRead = async () => {
      const author = await this.#newAuthor(this.#shop.newBearer())
      await this.#shop.tally.count(
        "a bearer's read of its write",
        author.visit(() => this.#readCart(author)),
      )
    }
    await Promise.all([this.#browse("a bearer's read", readers), ...this.#times(CLIENTS, writeThenRead)])
  }

  /** The primary goes silent, and writes pile up. Only an author whose write the replica lacks may wait until it is back. */
  async #outage(): Promise<void> {
    const shop = this.#shop
    const { link, tally, row } = shop
    const authors = await Promise.all(this.#times(CLIENTS, () => this.#newAuthor()))
    if (!row.condition.isReplicaPaused) await Promise.all(authors.map(({ visit }) => this.#untilReplicaServes(visit)))

    // A named user whom the token store does not know may be an author.
    const bearers = this.#times(CLIENTS, () => shop.newBearer())
    if (row.setting.middleware === 'with users') await Promise.all(bearers.map(visit => this.#untilReplicaServes(visit)))

    link!.delay(SILENCE_MS)
    let isSilent = true
    const writes = this.#times(CLIENTS, async () => {
      await shop.newBrowser()(() => this.#addCart())
      if (isSilent) throw new Error('the silent primary has answered')
    })
    const reads = authors.map(author => author.visit(() => this.#readCart(author)))
    void Promise.allSettled([...writes, ...reads])

    // On a busy machine Tidemark repeats its polls, so only their number says when the primary must count as dead.
    tally.mayWait = () => (shop.missedPolls ?? MAX_MISSED_POLLS) < MAX_MISSED_POLLS
    try {
      const served = row.condition.isReplicaPaused ? [] : reads.map(read => tally.count("an author's read in the silence", read))
      await Promise.all([this.#readInSilence(bearers), ...served])
    } finally {
      tally.mayWait = () => false
      isSilent = false
      link!.heal()
    }

    await Promise.all([
      ...writes.map(write => tally.count('a write from the silence', write)),
      ...reads.map(read => tally.count("an author's read from the silence", read.catch(ignoreStatedError))),
    ])
    await until(() => !shop.missedPolls, 'the primary answers a poll again')
  }

  async #readInSilence(bearers: readonly Visitor[]): Promise<void> {
    const shop = this.#shop
    const browsers = this.#times(CLIENTS, () => shop.newBrowser())
    const early = this.#browse("a bearer's read as the silence begins", bearers)

    // A queued read may still move to the primary until Tidemark has noticed the silence.
    await until(() => shop.missedPolls !== 0, 'the primary misses a poll', LONG_TIMEOUT_MS)
    await Promise.all([
      early,
      this.#browse("a bearer's read in the silence", bearers),
      this.#browse("a browser's read in the silence", browsers),
      this.#job(),
    ])
  }

  /** The application ends its pools while an order waits for a row lock. */
  async #shutdown(): Promise<void> {
    const { servers, row, pools, tally } = this.#shop
    const inFlight = row.stack.finishesAtShutdown[servers.engine]
    if (inFlight === 'nothing') return void (await tally.count('the shutdown', this.#shop.end()))

    const [product, buyer] = await Promise.all([this.#newProduct(), this.#newAuthor()])
    const sellAndRead = (query: Query) => query(product.sell).then(() => this.#readCart(buyer))
    const order = () => (inFlight === 'transactions' ? pools.writer.transaction(sellAndRead) : pools.writer.query(product.sell))

    const endings: Promise<unknown>[] = []
    await servers.admin.transaction(async query => {
      await query(product.view)
      endings.push(tally.count('an order during the shutdown', buyer.visit(order)))
      await until(async () => (await servers.countRunning(product.sell)) === 1, 'the order waits for the lock')
      endings.push(tally.count('the shutdown', this.#shop.end()))
    })

    await Promise.all(endings)
    await product.expect({ sold: 1, views: 1 })
  }

  /** Clients that have written nothing read through the read pool. */
  #browse(label: string, visitors: readonly Visitor[]): Promise<unknown> {
    const { pools, tally } = this.#shop
    const read = () => pools.reader.query('SELECT id FROM carts WHERE id = 0')
    return Promise.all(visitors.map(visit => tally.count(label, visit(read))))
  }

  async #newAuthor(visit = this.#shop.newBrowser()): Promise<Author> {
    const cart = await this.#shop.tally.count(
      'a new cart',
      visit(() => this.#addCart()),
    )
    return { visit, cart: cart ?? 0 }
  }

  /** Tidemark then knows that the replica has the client's writes. */
  #untilReplicaServes(visit: Visitor): Promise<void> {
    const read = () => this.#shop.pools.reader.query(this.#shop.servers.slowReadUntil(0))
    return until(async () => !ranOnPrimary(await visit(read)), 'the replica serves a client', LONG_TIMEOUT_MS)
  }

  async #addCart(): Promise<number> {
    const id = this.#shop.servers.newId()
    await this.#shop.pools.writer.query(`INSERT INTO carts VALUES (${id})`)
    return id
  }

  /** The paused replica lacks every cart. So the plain pool's miss proves the lag, and Tidemark's hit that the read has moved. */
  async #readCart({ cart }: Author): Promise<void> {
    const { kind, row, pools, hasGuarantee } = this.#shop
    const isFound = (await pools.reader.query(`SELECT id FROM carts WHERE id = ${cart}`)).length === 1

    if (hasGuarantee && !isFound) throw new Error('the author has missed the write')
    if (kind === 'plain' && row.condition.isReplicaPaused && isFound) throw new Error('the paused replica has the write')
  }

  async #newProduct() {
    const { servers, tally } = this.#shop
    const id = servers.newId()
    await servers.admin.query(`INSERT INTO products (id) VALUES (${id})`)

    return {
      // The parentheses keep `countRunning` from matching a longer id.
      sell: `UPDATE products SET sold = sold + 1 WHERE (id = ${id})`,
      view: `UPDATE products SET views = views + 1 WHERE (id = ${id})`,

      async expect(expected: { sold: number; views: number }) {
        const { sold, views } = (await servers.admin.query(`SELECT sold, views FROM products WHERE id = ${id}`))[0]!
        if (sold !== expected.sold || views !== expected.views) tally.note('the primary lacks an update, or has one twice')
      },
    }
  }

  #times<T>(count: number, each: () => T): T[] {
    return Array.from({ length: count * this.#scale }, each)
  }
}

/** Lets its callers pass once `count` of them have arrived. */
class Barrier {
  readonly passed: Promise<void>
  #missing: number
  #open!: () => void

  constructor(count: number) {
    this.#missing = count
    this.passed = new Promise(resolve => {
      this.#open = resolve
    })
  }

  readonly arrive = (): Promise<void> => {
    if (--this.#missing === 0) this.#open()
    return this.passed
  }
}

function ignoreStatedError(error: Error): void {
  if (!WITHOUT_PRIMARY.test(error.message)) throw error
}
